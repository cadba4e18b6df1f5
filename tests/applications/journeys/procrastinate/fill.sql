-- 200,000 jobs, of which the last tenth are waiting. The journey's workers have left.
INSERT INTO procrastinate_workers (id) OVERRIDING SYSTEM VALUE SELECT generate_series(1, 3) ON CONFLICT DO NOTHING;
INSERT INTO procrastinate_jobs (id, queue_name, task_name, status)
    SELECT generate_series(1, 90), 'default', 'note', 'doing' ON CONFLICT DO NOTHING;
INSERT INTO procrastinate_jobs (queue_name, task_name, lock, args, status)
    SELECT 'default', 'note', CASE WHEN n % 4 = 1 THEN 'account' || n % 5000 END, jsonb_build_object('number', n),
        (CASE WHEN n > 180000 THEN 'todo' WHEN n % 1000 = 0 THEN 'failed' ELSE 'succeeded' END)::procrastinate_job_status
    FROM generate_series(1, 200000) n;
INSERT INTO procrastinate_events (job_id, type, at)
    SELECT id, 'succeeded', now() + (id - 1000) * interval '1 day' FROM procrastinate_jobs WHERE status = 'succeeded';
