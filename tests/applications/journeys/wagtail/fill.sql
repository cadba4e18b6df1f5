-- 200,000 pages in 200 sections. Each has a revision, a log entry and an entry in the search index.
INSERT INTO auth_user (id, password, is_superuser, username, first_name, last_name, email, is_staff, is_active, date_joined)
    SELECT n, '!', false, 'author' || n, '', '', '', true, true, now() FROM generate_series(4, 500) n;
INSERT INTO wagtailcore_page
    SELECT page.* FROM wagtailcore_page model, generate_series(0, 199999) n, jsonb_populate_record(model, jsonb_build_object(
        'id', 100 + n, 'title', 'Article ' || n, 'draft_title', 'Article ' || n, 'slug', 'article-' || n,
        'path', concat('00010001', 1000 + n / 1000, nullif(1000 + n % 1000, 1000)), 'depth', 3 + (n % 1000 > 0)::integer,
        'url_path', '/home/article-' || n || '/', 'owner_id', 1 + n % 500, 'translation_key', md5(n::text),
        'live_revision_id', 100 + n, 'latest_revision_id', 100 + n,
        'last_published_at', now() - (200000 - n) * interval '15 minutes',
        'latest_revision_created_at', now() - (200000 - n) * interval '15 minutes')) page
    WHERE model.slug = 'otters';
CREATE TEMPORARY VIEW added AS SELECT * FROM wagtailcore_page WHERE id >= 100;
INSERT INTO home_homepage SELECT id FROM added;
INSERT INTO wagtailcore_revision (id, created_at, content, object_id, user_id, content_type_id, base_content_type_id, object_str)
    SELECT id, last_published_at, jsonb_build_object('title', title), id, owner_id, content_type_id, 1, title FROM added;
INSERT INTO wagtailcore_pagelogentry (label, action, data, timestamp, content_changed, deleted, content_type_id, page_id,
        revision_id, user_id, uuid)
    SELECT title, CASE WHEN id % 3 = 0 THEN 'wagtail.edit' ELSE 'wagtail.publish' END, '{}', last_published_at, true, false,
        content_type_id, id, id, owner_id, translation_key FROM added;
INSERT INTO wagtailsearch_indexentry (object_id, title_norm, content_type_id, autocomplete, title, body, title_text, body_text)
    SELECT id, 1.6, content_type_id, to_tsvector('simple', title), to_tsvector('english', title), '', title, '' FROM added;
DROP VIEW added;
SELECT setval('wagtailcore_page_id_seq', 200100), setval('wagtailcore_pagerevision_id_seq', 200100);
