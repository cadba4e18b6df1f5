-- Run this as office, after migration 0010. The schedules need no change.

ALTER TABLE inspections_defect ENABLE ROW LEVEL SECURITY;
CREATE POLICY depot ON inspections_defect TO sites USING (visit_id IN (SELECT id FROM inspections_visit));
GRANT SELECT, INSERT, UPDATE ON inspections_defect TO sites;
