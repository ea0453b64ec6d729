/**
 * Reboots two Debian 13 servers with `machine reboot`, while a site answers on a floating address.
 */
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sleep, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { addressOf } from '../../deploy/quickstart/hosts.ts'
import { Computer, PASSWORD } from './computer.ts'
import { type Server, useServers } from './server.ts'
import { SSH_13 } from './systems.ts'

const NET = { prefix: 'tsvb', number: 63 }
const FLOATING = addressOf(NET, 50)
const PAGE = /^1 \w+$/

const bootServer = useServers(NET)
const computer = new Computer()
let manager: Server
let worker: Server

const run = (command: string): Promise<string> =>
  computer.run(`echo '${PASSWORD}' | ${TSSWARM} ${command}`)
const countReboots = (): readonly number[] =>
  [manager, worker].map(({ machine }) => machine.reboots)

function fetchSite(): Promise<string> {
  const signal = AbortSignal.timeout(30_000)
  return new Promise((resolve) => {
    const options = { host: FLOATING, headers: { host: 'web.test' }, agent: false, signal }
    get(options, (response) => resolve(text(response))).on('error', (error) =>
      resolve(String(error)),
    )
  })
}

beforeAll(async () => {
  const open = async (number: number): Promise<Server> => {
    const server = await bootServer(SSH_13, number)
    await Promise.all([computer.meet(server), server.install()])
    await server.machine.sh('tsswarm image load --input nginx-1.tar')
    return server
  }
  ;[manager, worker] = await Promise.all([open(1), open(2)])
  const token =
    await manager.machine.sh(`tsswarm init --dispatcher-heartbeat 10s --encrypt-networks >/dev/null
    tsswarm join-token --quiet worker`)
  await worker.machine.sh(`tsswarm join --token ${token} ${manager.address}:2377`)
  await run(`machine add admin@${manager.address} admin@${worker.address}`)
  await manager.docker(
    'service',
    'create',
    '--detach',
    '--name',
    'web',
    '--label',
    'tsswarm.route=web.test:80,http=only',
    'nginx:1',
  )
  await run(`route update --floating-address ${FLOATING}`)
})

afterAll(() => computer.close())

test('all servers are rebooted once, and the site answers throughout', async () => {
  await expect.poll(fetchSite).toMatch(PAGE)
  const failures: string[] = []
  let isOver = false

  const rebooting = run('machine reboot --all').finally(() => {
    isOver = true
  })
  const visit = async (): Promise<void> => {
    for (; !isOver; await sleep(1_000)) {
      const page = await fetchSite()
      if (!PAGE.test(page)) failures.push(`${new Date().toISOString()} ${page}`)
    }
  }
  const [output] = await Promise.all([rebooting, visit()])

  expect([countReboots(), failures], output).toEqual([[1, 1], []])
})

test('a server that stays off ends the run with its name, and no other is touched', async () => {
  await worker.machine.sh(`mkdir /etc/systemd/system/systemd-reboot.service.d; cd /etc/systemd/system/systemd-reboot.service.d
    printf '[Unit]\\nSuccessAction=poweroff-force\\n' >off.conf; systemctl daemon-reload`)

  await expect(run('machine reboot --all --timeout 2m')).rejects.toThrow(
    /^h2: it has not come back within 120 s: .*cannot log in/m,
  )

  expect(countReboots()).toEqual([1, 1])
  expect(await fetchSite()).toMatch(PAGE)
})
