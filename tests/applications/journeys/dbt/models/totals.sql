{{ config(materialized='table', indexes=[{'columns': ['keeper'], 'unique': true}]) }}
select keeper, sum(kg) as kg, {{ dbt.datediff('min(day)', 'max(day)', 'week') }} as weeks
from {{ ref('stg') }} group by 1
