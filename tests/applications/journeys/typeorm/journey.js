const A = require('assert'),
  T = require('typeorm')
const ents = v => [
  new T.EntitySchema({
    name: 'keeper',
    columns: {
      id: { type: 'int', primary: true, generated: true },
      name: { type: 'varchar', length: 40, unique: true, default: 'x', comment: 'who' },
      info: { type: 'jsonb', default: {} },
      made: { type: 'timestamptz', createDate: true },
      n: { type: 'int', default: -1 },
      ok: { type: 'boolean', default: false },
      v: { type: 'int', version: true },
      ...(v ? { extra: { type: 'text', nullable: true } } : {}),
    },
    relations: { hives: { type: 'one-to-many', target: 'hive', inverseSide: 'keeper', cascade: true } },
  }),
  new T.EntitySchema({
    name: 'hive',
    columns: {
      id: { type: 'int', primary: true, generated: true },
      kg: { type: 'numeric', precision: 6, scale: 2 },
      state: { type: 'enum', enum: v ? ['busy', 'calm', 'gone'] : ['calm', 'busy'], default: 'calm' },
      tags: { type: 'text', array: true, default: [] },
    },
    indices: [{ columns: ['kg'] }],
    checks: [{ expression: 'kg > 0' }],
    relations: { keeper: { type: 'many-to-one', target: 'keeper', onDelete: 'CASCADE' } },
  }),
  ...(v > 1
    ? [new T.EntitySchema({ name: 'jar', columns: { id: { type: 'uuid', primary: true, generated: 'uuid' } } })]
    : []),
  ...(v > 2
    ? [
        new T.EntitySchema({
          name: 'visit',
          columns: { id: { type: 'int', primary: true, generated: true }, during: { type: 'daterange' }, yard: { type: 'int' } },
          exclusions: [{ expression: 'USING gist ("yard" WITH =, "during" WITH &&)' }],
        }),
      ]
    : []),
]
const nodes = process.env.URLS.split(' ')
let bad = 0,
  steps = 0
const step = async (n, v, f) => {
  const d = new T.DataSource({ type: 'postgres', url: nodes[steps++ % nodes.length], entities: ents(v) })
  try {
    await d.initialize()
    await f(d)
    console.log('ok', n)
  } catch (e) {
    bad = 1
    console.log('FAIL', n, e.code, e.message.slice(0, 900))
  }
  await d.destroy().catch(() => {})
}
const clean = async d =>
  A.deepEqual(
    (await d.driver.createSchemaBuilder().log()).upQueries.map(q => q.query),
    [],
  )
;(async () => {
  await step('first synchronize', 0, d => d.synchronize())
  await step('crud', 0, async d => {
    const r = d.getRepository('keeper')
    const k = await r.save({ name: 'Ann', hives: [{ kg: 2 }, { kg: 3, state: 'busy' }] })
    k.n = 4
    await r.save(k)
    await r.upsert({ name: 'Bo' }, ['name'])
    const [l, n] = await r.findAndCount({
      relations: { hives: true },
      where: { name: T.ILike('a%') },
      take: 5,
      order: { name: 'ASC' },
    })
    A.equal(n, 1)
    A.equal(l[0].hives.length, 2)
  })
  await step('second synchronize', 0, clean)
  await step('changed entities', 1, async d => {
    await d.synchronize()
    await clean(d)
  })
  await step('uuid key', 2, async d => {
    await d.synchronize()
    await d.getRepository('jar').save({})
  })
  await step('exclusion', 3, async d => {
    await d.synchronize()
    await clean(d)
    const book = (yard, during) => d.getRepository('visit').save({ yard, during })
    await book(1, '[2020-01-01,2020-01-05)')
    await book(2, '[2020-01-01,2020-01-05)')
    await A.rejects(book(1, '[2020-01-04,2020-01-06)'), { code: '23P01' })
  })
  await step('dropDatabase', 0, d => d.dropDatabase())
  process.exit(bad)
})()
