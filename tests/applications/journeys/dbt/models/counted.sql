{{ config(materialized='materialized_view', indexes=[{'columns': ['n']}]) }}
select count(*) as n from {{ ref('inc') }}
