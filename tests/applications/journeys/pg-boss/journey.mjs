import assert from 'node:assert'
import { setTimeout } from 'node:timers/promises'
import { PgBoss } from 'pg-boss'

const bosses = process.env.URLS.split(' ').map(url => new PgBoss(url))
const done = []
for (const boss of bosses) {
  await boss.start()
  await boss.createQueue('note')
  await boss.work('note', async ([job]) => void done.push(job.data.number))
}
for (const [number, boss] of bosses.entries()) await boss.send('note', { number })
for (let waited = 0; done.length < 3 && waited < 1200; waited++) await setTimeout(100)
await Promise.all(bosses.map(boss => boss.stop()))
assert.deepEqual(done.sort(), [0, 1, 2])
