const p = require('drizzle-orm/pg-core'),
  { relations, sql } = require('drizzle-orm')
const state = p.pgEnum('hive_state', ['calm', 'busy'])
const keeper = p.pgTable('keeper', {
  id: p.serial().primaryKey(),
  name: p.varchar({ length: 40 }).notNull().unique(),
  tag: p.uuid().defaultRandom(),
  info: p.jsonb().default({}),
  made: p.timestamp({ withTimezone: true }).defaultNow(),
})
const hive = p.pgTable(
  'hive',
  {
    id: p.integer().primaryKey().generatedAlwaysAsIdentity(),
    keeper_id: p.integer().references(() => keeper.id, { onDelete: 'cascade' }),
    kg: p.numeric({ precision: 6, scale: 2 }),
    state: state().default('calm'),
    tags: p.text().array(),
  },
  t => [p.index('hive_k').on(t.keeper_id, t.kg.desc()), p.check('hive_kg', sql`${t.kg} > 0`)],
)
module.exports = {
  state,
  keeper,
  hive,
  kr: relations(keeper, ({ many }) => ({ hives: many(hive) })),
  hr: relations(hive, ({ one }) => ({ keeper: one(keeper, { fields: [hive.keeper_id], references: [keeper.id] }) })),
}
