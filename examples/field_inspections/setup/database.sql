-- Run this as exdb on the hub, before the first migration.

CREATE ROLE office LOGIN;
CREATE DISTRIBUTED DATABASE inspections OWNER office;

-- Each depot is a role, of which its site's role is a member.
CREATE ROLE north ROLE site_3;
CREATE ROLE south ROLE site_4;
CREATE ROLE east ROLE site_5;
