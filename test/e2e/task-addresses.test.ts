/** Tests on which of a task's addresses its ports answer, and for whom. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(104, { hosts: 1, managers: 1 })
  host = cluster.host(1)
})

afterAll(() => cluster?.close())

/** Deploys one service `app`, which serves a page at each of the addresses. */
function deploy(stack: string, addresses: string, ports: readonly unknown[], ...flags: string[]) {
  const file = join(cluster.state.place.folder, `${stack}.yml`)
  const serve = `echo ${stack} >/www/index.html; for at in ${addresses}; do httpd -p $$at -h /www; done`
  const app = {
    image: IMAGE,
    command: ['sh', '-c', `${serve}; exec sleep 1d`],
    ports,
    stop_grace_period: '0s',
    deploy: { update_config: { monitor: '1s' } },
  }
  writeFileSync(file, JSON.stringify({ services: { app } }))
  return tsswarm(host, ['stack', 'deploy', '--file', file, ...flags, stack])
}

async function fetchPage(address: string): Promise<string> {
  const curl = [`--net=/run/netns/${host.netns}`, 'curl', '-s', '--noproxy', '*', '-m', '3']
  const { stdout } = await promisify(execFile)('nsenter', [...curl, address])
  return stdout.trim()
}

const inside = (stack: string, script: string): Promise<string> =>
  mustTsswarm(host, 'task', 'exec', `${stack}_app.1`, 'sh', '-c', script)

test('ports reach a server that listens on its host name, and another stack reaches only the public one', async () => {
  const ports = ['8080:80', '127.0.0.1:8081:81', { target: 82, published: 8_082, mode: 'host' }]
  const own = '$$(hostname -i)'

  const results = await Promise.all([
    deploy('shop', `${own}:80 81 ${own}:82 83 ${own}:84`, ports),
    deploy('other', '80', ['8090:80']),
  ])

  expect(results).toMatchObject([{ exitCode: 0 }, { exitCode: 0 }])
  for (const address of [`${host.address}:8080`, '127.0.0.1:8081', `${host.address}:8082`])
    expect(await fetchPage(address), address).toBe('shop')
  const [, ingress] = /inet ([\d.]+)/.exec(await inside('shop', 'ip addr show eth1')) ?? []
  const tries = `for port in 80 81 82 83 84; do timeout 3 wget -qO- ${ingress}:$port 2>/dev/null || echo no; done`
  expect((await inside('other', tries)).trim().split('\n')).toEqual([
    'shop',
    'no',
    'no',
    'no',
    'no',
  ])
})

test('a deployment whose server listens only on localhost is not verified, and names that address', async () => {
  const flags = ['--atomic', '--timeout', '20s']

  const { exitCode, stdout, stderr } = await deploy('local', '127.0.0.1:80', ['8070:80'], ...flags)

  expect(exitCode).toBe(1)
  expect(stdout + stderr).toContain('published TCP port 80: it listens on 127.0.0.1:80')
})
