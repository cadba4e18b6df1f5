const assert = require('assert')
const { Sequelize, DataTypes, Op } = require('sequelize')

function connect(url) {
  const db = new Sequelize(url, { logging: false })
  const Keeper = db.define(
    'keeper',
    {
      name: { type: DataTypes.STRING(40), unique: true },
      info: DataTypes.JSONB,
      tags: DataTypes.ARRAY(DataTypes.TEXT),
      tag: { type: DataTypes.UUID, defaultValue: DataTypes.UUIDV4 },
    },
    { paranoid: true },
  )
  const Hive = db.define(
    'hive',
    { kg: { type: DataTypes.DECIMAL(6, 2), defaultValue: 1 } },
    {
      indexes: [{ fields: ['kg'] }],
    },
  )
  Keeper.hasMany(Hive)
  Hive.belongsTo(Keeper)
  return { db, Keeper, Hive, schema: db.getQueryInterface() }
}

const nodes = process.env.URLS.split(' ').map(connect)

const steps = {
  sync: ({ db }) => db.sync(),
  syncAgain: ({ db }) => db.sync(),
  async write({ db, Keeper, Hive }) {
    const ann = { name: 'Ann', info: { a: { b: 1 } }, tags: ['x'], hives: [{ kg: 2 }, { kg: 3 }] }
    await db.transaction(transaction => Keeper.create(ann, { include: Hive, transaction }))
    await Keeper.upsert({ name: 'Bo' })
    await Hive.increment('kg', { where: {} })
    await Keeper.destroy({ where: { name: 'Bo' } })
  },
  async read({ Keeper, Hive }) {
    const where = { 'info.a.b': 1, tags: { [Op.contains]: ['x'] } }
    const found = await Keeper.findAndCountAll({ include: Hive, distinct: true, limit: 3, where })
    assert.equal(found.rows[0].hives.length, 2)
    assert.equal(await Hive.sum('kg'), 7)
  },
  async uniqueError({ Keeper }) {
    assert.deepEqual(await Keeper.create({ name: 'Ann' }).catch(error => error.fields), { name: 'Ann' })
  },
  async findOrCreateOnAllNodesAtOnce() {
    for (const name of ['Cy', 'Di', 'Ed']) {
      const results = await Promise.all(nodes.map(({ Keeper }) => Keeper.findOrCreate({ where: { name } })))
      assert.equal(results.filter(([, isCreated]) => isCreated).length, 1)
      assert.equal(new Set(results.map(([keeper]) => keeper.id)).size, 1)
    }
  },
  async describe({ schema }) {
    assert.ok((await schema.describeTable('hives')).id.primaryKey)
    assert.deepEqual(
      (await schema.showIndex('hives')).map(index => index.fields[0].attribute),
      ['kg', 'id'],
    )
  },
  alter: ({ db }) => db.sync({ alter: true }),
  async enums({ db }) {
    await db.define('jar', { size: DataTypes.ENUM('s', 'l') }).sync()
    const Jar = await db.define('jar', { size: DataTypes.ENUM('s', 'm', 'l') }).sync()
    assert.equal((await Jar.create({ size: 'm' })).size, 'm')
    await Jar.sync({ alter: true })
  },
  drop: ({ schema }) => schema.dropAllTables(),
}

async function main() {
  for (const [number, [name, step]] of Object.entries(steps).entries()) {
    await step(nodes[number % nodes.length]).catch(error => {
      process.exitCode = 1
      console.log('FAILED', name, error.parent?.code, error.message, error.sql)
    })
  }
  await Promise.all(nodes.map(({ db }) => db.close()))
}

main()
