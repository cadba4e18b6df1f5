import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import unleash from 'unleash-server'

const PROJECT = 'api/admin/projects/default'
const FLAG = `${PROJECT}/features/night-mode`
const headers = { 'content-type': 'application/json' }

async function call(method, path, body) {
  const reply = await fetch(`http://127.0.0.1:4242/${path}`, { method, headers, body: JSON.stringify(body) })
  const text = await reply.text()
  assert(reply.ok, `${method} ${path}: ${text}`)
  headers.cookie ??= reply.headers.get('set-cookie').split(';')[0]
  return text.startsWith('{') ? JSON.parse(text) : text
}

async function write() {
  await call('POST', `${PROJECT}/features`, { name: 'night-mode' })
  await call('POST', `${PROJECT}/features`, { name: 'old-menu' })
  await call('DELETE', `${PROJECT}/features/old-menu`)
  const segment = await call('POST', 'api/admin/segments', { name: 'testers', constraints: [] })
  await call('POST', `${FLAG}/environments/development/strategies`, { name: 'default', segments: [segment.id] })
  await call('POST', `${FLAG}/environments/development/on`, {})
  await call('POST', `${FLAG}/favorites`, {})
  await call('POST', 'api/admin/features/night-mode/tags', { type: 'simple', value: 'design' })

  const token = { tokenName: 'shop', type: 'client', environment: 'development', projects: ['default'] }
  headers.authorization = (await call('POST', 'api/admin/api-tokens', token)).secret
  headers.cookie = ''
  const { features } = await call('GET', 'api/client/features')
  assert.deepEqual(features.map(flag => [flag.name, flag.enabled]), [['night-mode', true]])
  const client = { appName: 'shop', instanceId: 'one' }
  const bucket = { start: new Date(), stop: new Date(), toggles: { 'night-mode': { yes: 7, no: 2 } } }
  await call('POST', 'api/client/register', { ...client, strategies: ['default'], started: bucket.start, interval: 15 })
  await call('POST', 'api/client/metrics', { ...client, bucket })

  // The scheduler would run these jobs later.
  await services.clientInstanceService.bulkAdd()
  await services.clientMetricsServiceV2.bulkAdd()
  await services.clientMetricsServiceV2.aggregateDailyMetrics()
  await services.projectService.statusJob()
}

async function read() {
  assert.equal((await call('GET', 'api/admin/search/features?query=night&tag=INCLUDE:simple:design')).total, 1)
  const { data } = await call('GET', 'api/admin/client-metrics/features/night-mode/raw')
  assert.equal(data.reduce((sum, hour) => sum + hour.yes, 0), 7)
  for (const page of ['overview', 'status', 'insights', 'health-report', 'dora', 'applications']) {
    await call('GET', `${PROJECT}/${page}`)
  }
  for (const page of [
    'projects', 'environments', 'segments', 'user-admin', 'events', 'search/events?query=night', 'personal-dashboard',
    'instance-admin/statistics', 'metrics/applications', 'metrics/applications/shop/overview',
  ]) {
    await call('GET', `api/admin/${page}`)
  }
  await call('GET', `${FLAG}/lifecycle`)
}

const { services } = await unleash.start({ databaseUrl: process.env.URL, db: { ssl: false }, server: { host: '127.0.0.1' } })
// The first user is created in the background.
while (!(await services.userService.getAll()).some(user => user.rootRole === 1)) await setTimeout(200)
await call('POST', 'auth/simple/login', { username: 'admin', password: 'unleash4all' })
await { write, read }[process.argv[2]]()
process.exit()
