models:
  - name: totals
    description: Honey
    columns: [{name: keeper, description: Who, data_tests: [unique, not_null]}]
unit_tests:
  - name: small
    model: best
    given: [{input: "ref('totals')", rows: [{keeper: a, kg: 0.5}, {keeper: b, kg: 3}]}]
    expect: {rows: [{keeper: b}]}
