import assert from 'node:assert'
import graphql from 'graphql'
import pg from 'pg'
import postgraphile from 'postgraphile'

const pools = process.env.URLS.split(' ').map(connectionString => new pg.Pool({ connectionString }))
const schema = await postgraphile.createPostGraphileSchema(pools[1], 'public')

async function ask(node, query, expected) {
  const run = context => graphql.graphql(schema, query, null, context)
  const answer = await postgraphile.withPostGraphileContext({ pgPool: pools[node] }, run)
  assert.ifError(answer.errors)
  assert.match(JSON.stringify(answer), expected)
}

await ask(
  2,
  `{allKeepers(first: 5) {
    totalCount pageInfo {hasNextPage endCursor} nodes {name hivesByKeeperId(orderBy: KG_DESC) {nodes {kg}}}
  }}`,
  /"kg":"3".*"kg":"2"/,
)
await ask(0, '{heavy(over: "2") {nodes {kg}}}', /"kg":"3"/)
await ask(1, 'mutation {createKeeper(input: {keeper: {name: "Bo"}}) {keeper {name}}}', /"name":"Bo"/)
await ask(2, 'mutation {updateHiveById(input: {id: 1, hivePatch: {kg: "9"}}) {hive {kg}}}', /"kg":"9"/)
await ask(0, 'mutation {deleteKeeperByName(input: {name: "Bo"}) {keeper {name}}}', /"name":"Bo"/)
await Promise.all(pools.map(pool => pool.end()))
