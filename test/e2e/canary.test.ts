/**
 * Releases a bad canary, a good one and a blue/green version on two hosts, while clients send
 * requests through both routers without retries. The tests build on each other.
 */
import { get } from 'node:http'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm, sleep, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const HOST = 'shop.example.com'
const SLOW = { timeout: 60_000, interval: 100 }
const PERIOD_MS = 25
/** Answers with the task's version. The version `bad` fails one request in four. */
const SERVER = `
mkdir /www/cgi-bin && cd /www/cgi-bin && cat > version <<'END'
#!/bin/sh
[ "$VERSION" = bad ] && [ $((RANDOM % 4)) = 0 ] && printf 'Status: 500 Failed\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$VERSION"
END
chmod +x version && exec httpd -f -p 80 -h /www`

let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(64, { hosts: 2, managers: 1 })
  await mustTsswarm(
    cluster.host(1),
    ...['service', 'create', '--name', 'shop', '--replicas', '2', '--no-resolve-image'],
    ...['--route', `${HOST}:80,http=only`, '--env', 'VERSION=old', '--stop-grace-period', '1s'],
    ...['--health-cmd', 'wget -qO- 127.0.0.1/cgi-bin/none 2>&1 | grep -q 404'],
    ...['--health-interval', '500ms', '--health-start-period', '30s'],
    ...['--update-monitor', '1s', '--rollback-monitor', '1s', IMAGE, 'sh', '-c', SERVER],
  )
})

afterAll(() => cluster.close())

/** Returns the status and the body of the response, or the reason why there is none. */
function ask(number: number, headers: object = {}): Promise<string> {
  const host = cluster.host(1 + (number % 2)).address
  const options = { host, path: '/cgi-bin/version', headers: { host: HOST, ...headers } }
  return new Promise((resolve) => {
    get({ ...options, agent: false }, (reply) => {
      reply.toArray().then(
        (parts) => resolve(`${reply.statusCode} ${parts.join('')}`),
        (error) => resolve(String(error)),
      )
    }).on('error', ({ message }) => resolve(message))
  })
}

async function askAll(headers?: object): Promise<readonly string[]> {
  const answers = await Promise.all(Array.from({ length: 10 }, (_, at) => ask(at, headers)))
  return [...new Set(answers)]
}

/** Runs `tsswarm service …` under load, and returns its result and the distinct answers. */
async function change(command: string) {
  const answers = new Set<string>()
  let isOver = false
  const call = async (number: number): Promise<void> => {
    for (; !isOver; await sleep(PERIOD_MS)) answers.add(await ask(number))
  }
  const callers = [call(0), call(1)]
  const result = await tsswarm(cluster.host(1), ['service', ...command.split(' '), 'shop'])
  isOver = true
  await Promise.all(callers)
  return { ...result, answers: [...answers].sort() }
}

test('a canary with errors is reverted', async () => {
  await expect.poll(() => askAll(), SLOW).toEqual(['200 old'])

  const result = await change('update --canary 30% --promote auto --env-add VERSION=bad')

  expect(result).toMatchObject({
    exitCode: 1,
    stderr: expect.stringMatching(/the canary failed \d+ of \d+ requests, and the old version 0 /),
    answers: ['200 bad', '200 old', '500 bad'],
  })
  await expect.poll(() => askAll(), SLOW).toEqual(['200 old'])
})

test('a good canary is promoted, and no request fails', async () => {
  const flags = '--promote auto --promote-after 2s --promote-requests 20'

  const result = await change(`update --canary 30% ${flags} --env-add VERSION=good`)

  expect(result).toMatchObject({ exitCode: 0, answers: ['200 good', '200 old'] })
  await expect.poll(() => askAll(), SLOW).toEqual(['200 good'])
})

test('blue/green serves only the header until it is promoted, and no request fails', async () => {
  const started = await change('update --canary 0% --env-add VERSION=green')
  expect(started).toMatchObject({ exitCode: 0, answers: ['200 good'] })
  await expect.poll(() => askAll({ 'tsswarm-canary': '1' }), SLOW).toEqual(['200 green'])

  const promoted = await change('promote')

  expect(promoted.exitCode).toBe(0)
  expect(['200 good', '200 green']).toEqual(expect.arrayContaining(promoted.answers))
  await expect.poll(() => askAll(), SLOW).toEqual(['200 green'])
})
