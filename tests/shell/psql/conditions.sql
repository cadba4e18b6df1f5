SELECT true AS yes, false AS no \gset
\if :no
  SELECT 1 / 0;
  \! echo skipped
  \if true
    \echo skipped
  \else
    \q
  \endif
\elif :yes
  \echo elif
\elif true
  \echo skipped
\else
  \echo skipped
\endif
SELECT 1
\if of
  , 2;
\else
  , 3
  \if :{?missing}
    , '\endif'
  \endif
\endif
, 4;
\if :{?no} \echo defined \else \echo skipped \endif
\if maybe
  \echo skipped
\endif
