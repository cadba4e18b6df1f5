const A = require('assert'),
  s = require('./schema'),
  { eq } = require('drizzle-orm'),
  db = require('drizzle-orm/node-postgres').drizzle(process.env.URL, { schema: s })
;(async () => {
  await require('drizzle-orm/node-postgres/migrator').migrate(db, { migrationsFolder: 'out' })
  console.log('migrated')
  const [k] = await db.insert(s.keeper).values({ name: 'Ann' }).returning()
  await db.transaction(async t => {
    await t.insert(s.hive).values([1, 7].map(kg => ({ keeper_id: k.id, kg, tags: ['a'] })))
    await t.update(s.hive).set({ state: 'busy' }).where(eq(s.hive.kg, '7'))
  })
  const r = await db.query.keeper.findMany({
    with: { hives: { orderBy: (h, { desc }) => desc(h.kg), limit: 5, with: { keeper: true } } },
  })
  A.deepEqual(
    r[0].hives.map(h => [+h.kg, h.state, h.keeper.name]),
    [
      [7, 'busy', 'Ann'],
      [1, 'calm', 'Ann'],
    ],
  )
  console.log('crud ok')
  process.exit(0)
})().catch(e => {
  console.log('FAIL', e.cause?.message ?? e.message)
  process.exit(1)
})
