databaseChangeLog:
  - changeSet:
      id: tables
      author: ann
      preConditions: [not: [tableExists: {tableName: skipper}]]
      changes:
        - createTable:
            tableName: skipper
            remarks: Members with a licence
            columns:
              - column: {name: id, type: int, autoIncrement: true, constraints: {primaryKey: true}}
              - column: {name: name, type: varchar(40), constraints: {nullable: false, unique: true}}
              - column: {name: joined, type: datetime, defaultValueComputed: now()}
        - createSequence: {sequenceName: sail_number, startValue: 100, incrementBy: 5}
        - createTable:
            tableName: boat
            columns:
              - column: {name: id, type: uuid, defaultValueComputed: gen_random_uuid(), constraints: {primaryKey: true}}
              - column: {name: skipper, type: int, constraints: {references: skipper(id), foreignKeyName: sailed_by}}
              - column: {name: name, type: varchar(10)}
              - column: {name: papers, type: jsonb}
  - changeSet:
      id: rows
      author: ann
      changes:
        - loadUpdateData: {tableName: skipper, file: skippers.csv, primaryKey: id}
        - insert: {tableName: boat, columns: [column: {name: skipper, value: 1}, column: {name: name, value: Tern}]}
        - modifyDataType: {tableName: boat, columnName: name, newDataType: text}
  - changeSet: {id: tag, author: ann, changes: [tagDatabase: {tag: first}]}
  - changeSet:
      id: fleet
      author: ann
      preConditions: [foreignKeyConstraintExists: {foreignKeyTableName: boat, foreignKeyName: sailed_by}]
      changes:
        - renameColumn: {tableName: boat, oldColumnName: name, newColumnName: title}
        - addColumn: {tableName: boat, columns: [column: {name: metres, type: "decimal(5,2)", defaultValueNumeric: 7.5}]}
        - addNotNullConstraint: {tableName: boat, columnName: title, defaultNullValue: unnamed}
        - createIndex: {tableName: boat, indexName: boat_skipper, columns: [column: {name: skipper, descending: true}]}
        - createView:
            viewName: fleet
            selectQuery: SELECT name, title, metres FROM boat JOIN skipper ON skipper.id = boat.skipper
