-- 200,000 issues in 500 projects, with 5,000 users. The journey has deleted its own issues.
INSERT INTO users (id, login, firstname, lastname, type, created_on)
    SELECT n, 'user' || n, 'User', 'Number ' || n, 'User', now() FROM generate_series(10, 5009) n;
INSERT INTO email_addresses (user_id, address, is_default, created_on, updated_on)
    SELECT id, login || '@example.invalid', true, now(), now() FROM users WHERE id >= 10;
INSERT INTO projects (name, identifier, lft, rgt, created_on)
    SELECT 'Project ' || n, 'project' || n, 2 * n - 1, 2 * n, now() FROM generate_series(3, 500) n;
INSERT INTO enabled_modules (project_id, name)
    SELECT p.id, m.name FROM projects p, enabled_modules m WHERE p.id > 2 AND m.project_id = 1;
INSERT INTO projects_trackers SELECT p.id, t.id FROM projects p, trackers t WHERE p.id > 2;
INSERT INTO members (user_id, project_id) SELECT id, 1 + id % 500 FROM users WHERE id >= 10;
INSERT INTO member_roles (member_id, role_id) SELECT id, 4 FROM members;
INSERT INTO issues (id, tracker_id, project_id, subject, description, status_id, assigned_to_id, priority_id, author_id,
        created_on, updated_on, start_date, estimated_hours, root_id, lft, rgt)
    SELECT n, 1 + n % 3, 1 + n % 500, 'Issue ' || n, md5(n::text), CASE WHEN n % 11 = 1 THEN 1 ELSE 5 END,
        10 + n * 7 % 5000, 2, 10 + n * 13 % 5000, at, at, at, n % 8, n, 1, 2
    FROM generate_series(1, 200000) n, LATERAL (SELECT now() - (200000 - n) * interval '15 minutes' AS at) t;
INSERT INTO journals (journalized_id, journalized_type, user_id, notes, created_on)
    SELECT id, 'Issue', author_id, 'Note ' || id, created_on FROM issues;
INSERT INTO journal_details (journal_id, property, prop_key, value)
    SELECT id, 'attr', 'status_id', '5' FROM journals WHERE id % 2 = 0;
INSERT INTO custom_values (customized_type, customized_id, custom_field_id, value)
    SELECT 'Issue', id, 1, id % 7 * 0.5 FROM issues WHERE tracker_id = 1;
INSERT INTO watchers (watchable_type, watchable_id, user_id) SELECT 'Issue', id, author_id FROM issues WHERE id % 7 = 1;
INSERT INTO time_entries (project_id, user_id, issue_id, hours, activity_id, spent_on, tyear, tmonth, tweek, created_on, updated_on)
    SELECT project_id, author_id, id, 1.5, 8, start_date, extract(year FROM start_date), extract(month FROM start_date),
        extract(week FROM start_date), created_on, created_on FROM issues WHERE id % 3 = 2;
SELECT setval('issues_id_seq', 200000), setval('users_id_seq', 5009);
