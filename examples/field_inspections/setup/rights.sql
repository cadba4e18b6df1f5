-- Run this as office, after migration 0001. A site fetches a table as soon as it has the grant, so policies come first.

-- A site has the jobs of its depot, with their steps and visits.
ALTER TABLE inspections_job ENABLE ROW LEVEL SECURITY;
ALTER TABLE inspections_step ENABLE ROW LEVEL SECURITY;
ALTER TABLE inspections_visit ENABLE ROW LEVEL SECURITY;
CREATE POLICY depot ON inspections_job TO sites USING (pg_has_role(depot, 'member'));
CREATE POLICY depot ON inspections_step TO sites USING (job_id IN (SELECT id FROM inspections_job));
CREATE POLICY depot ON inspections_visit TO sites USING (job_id IN (SELECT id FROM inspections_job));

-- It has the users in the Django group of its depot, with their password hashes and their history in the admin.
ALTER TABLE auth_group ENABLE ROW LEVEL SECURITY;
ALTER TABLE auth_group_permissions ENABLE ROW LEVEL SECURITY;
ALTER TABLE auth_user_groups ENABLE ROW LEVEL SECURITY;
ALTER TABLE auth_user ENABLE ROW LEVEL SECURITY;
ALTER TABLE auth_user_user_permissions ENABLE ROW LEVEL SECURITY;
ALTER TABLE django_admin_log ENABLE ROW LEVEL SECURITY;
CREATE POLICY depot ON auth_group TO sites USING (pg_has_role(name, 'member'));
CREATE POLICY depot ON auth_group_permissions TO sites USING (group_id IN (SELECT id FROM auth_group));
CREATE POLICY depot ON auth_user_groups TO sites USING (group_id IN (SELECT id FROM auth_group));
CREATE POLICY depot ON auth_user TO sites USING (id IN (SELECT user_id FROM auth_user_groups));
CREATE POLICY depot ON auth_user_user_permissions TO sites USING (user_id IN (SELECT id FROM auth_user));
CREATE POLICY depot ON django_admin_log TO sites USING (user_id IN (SELECT id FROM auth_user));

GRANT SELECT ON ALL TABLES IN SCHEMA public TO sites;
GRANT INSERT, UPDATE ON inspections_step, inspections_visit TO sites;
GRANT INSERT ON django_admin_log TO sites;
GRANT UPDATE (last_login) ON auth_user TO sites;
GRANT INSERT, UPDATE, DELETE ON django_session TO sites;
