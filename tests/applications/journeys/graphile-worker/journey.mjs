import assert from 'node:assert'
import { setTimeout } from 'node:timers/promises'
import { makeWorkerUtils, run, runMigrations } from 'graphile-worker'

const JOBS = 60
const nodes = process.env.URLS.split(' ').map(connectionString => ({ connectionString }))
const done = []
const taskList = { note: async ({ number }) => void done.push(number) }

await runMigrations(nodes[0])
const workers = await Promise.all(nodes.map(node => run({ ...node, taskList, concurrency: 2 })))
const numbers = [...Array(JOBS).keys()]
for (const number of numbers) {
  await workers[number % 3].addJob('note', { number }, number % 4 ? {} : { queueName: 'serial' })
}
for (let waited = 0; done.length < JOBS && waited < 1200; waited++) await setTimeout(100)
await Promise.all(workers.map(worker => worker.stop()))
assert.deepEqual(
  done.sort((a, b) => a - b),
  numbers,
)

const utils = await makeWorkerUtils(nodes[1])
const first = await utils.addJob('note', { number: -1 }, { jobKey: 'once' })
const second = await utils.addJob('note', { number: -2 }, { jobKey: 'once' })
assert.equal(second.id, first.id)
assert.equal((await utils.completeJobs([first.id])).length, 1)
await utils.release()
