/**
 * The web application of `bench/day.ts`. It keeps orders in PostgreSQL and visits in Redis, and
 * answers a write only after its database has. It repeats no query, so the client sees each failure.
 */
import { readFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import Redis from 'ioredis'
import pg from 'pg'

const TIMEOUT_MS = 1_000

const db = new pg.Pool({
  host: 'db',
  user: 'postgres',
  password: process.env.DB_PASSWORD ?? readFileSync('/run/secrets/db_password', 'utf8').trim(),
  connectionTimeoutMillis: TIMEOUT_MS,
  query_timeout: 2 * TIMEOUT_MS,
})
const redis = new Redis({
  host: 'redis',
  connectTimeout: TIMEOUT_MS,
  socketTimeout: 2 * TIMEOUT_MS,
  retryStrategy: () => 200,
  maxRetriesPerRequest: 0,
})
for (const client of [db, redis]) client.on('error', (error) => console.error(error.message))

const routes = {
  'GET ': () => (process.env.IS_BROKEN ? db.query('select price from orders') : 'shop'),
  'GET page': () => process.env.RELEASE,
  'PUT uploads': (name) => writeFile(`/uploads/${name}`, name, { flush: true }),
  'GET uploads': (name) => readFile(`/uploads/${name}`),
  'PUT tables': () => db.query('create table if not exists orders (id integer primary key)'),
  'PUT orders': (id) => db.query('insert into orders values ($1)', [id]),
  'GET orders': async () =>
    (await db.query('select id from orders')).rows.map(({ id }) => id).join(),
  'PUT visits': (id) => redis.sadd('visits', id),
  'GET visits': async () => (await redis.smembers('visits')).join(),
}

/** Sends ten pieces a second. */
async function download(response, seconds) {
  for (let piece = 0; piece < 10 * seconds; piece++, await delay(100))
    response.write('x'.repeat(1_000))
  response.end()
}

const server = createServer(async ({ method, url }, response) => {
  const [, name, id] = url.split('/')
  if (name === 'download') return download(response, Number(id))
  try {
    const result = await routes[`${method} ${name}`](id)
    response.end(method === 'GET' ? result : '')
  } catch (error) {
    if (name === '') console.error(error.message)
    response.writeHead(503).end(error.message)
  }
}).listen(80)

process.on('SIGTERM', () => server.close(() => process.exit()))
