select id, keeper, kg::numeric(8,2) as kg, day from {{ ref('raw') }}
