select * from {{ ref('totals') }} where kg > 1
