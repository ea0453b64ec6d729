/**
 * Follows the start of docs/first-hour.md: npm installs the command from this checkout's last
 * commit, and `machine add` sets up a Debian 13 server through its SSH server and sudo.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { followSection } from '../e2e/guide.ts'
import { ROOT } from '../tools.ts'
import { Computer, PASSWORD } from './computer.ts'
import { fetchPage, type Server, useServers } from './server.ts'
import { SSH_13 } from './systems.ts'

const GUIDE = readFileSync(join(ROOT, 'docs/first-hour.md'), 'utf8')

const bootServer = useServers({ prefix: 'tsva', number: 65 })
const computer = new Computer()
const { folder } = computer
let server: Server

function run(script: string): Promise<string> {
  return computer.run(script.replace('REPOSITORY_URL', `file://${ROOT}`))
}

beforeAll(async () => {
  server = await bootServer(SSH_13, 6)
  await computer.meet(server)
})

afterAll(() => computer.close())

test('Install the command', async ({ task }) => {
  const output = await followSection(GUIDE.split(/^## /m).slice(1), task.name, { folder, run })

  expect(output).toMatch(/^tsswarm version \d/m)
  expect(await run('command -v tsswarm')).toBe(`${folder}/bin/tsswarm\n`)
})

test('machine add makes the server a manager, and a second run changes nothing', async () => {
  const add = `echo '${PASSWORD}' | tsswarm machine add admin@${server.address}`
  const readDaemon = (): Promise<string> => server.machine.sh('systemctl show -p MainPID tsswarm')

  const output = await run(add)

  expect(output).toMatch(/^h6 +admin@\S+ +[\d.]+ +Leader +Ready /m)
  expect(output).not.toMatch(/WARNING|Without/)
  const daemon = await readDaemon()
  expect(await run(add)).toContain('is in the swarm already')
  expect(await readDaemon()).toBe(daemon)
})

test('a service from the saved context answers on its published port', async () => {
  await server.machine.sh('tsswarm image load --input nginx-1.tar')
  await run(`tsswarm swarm update --dispatcher-heartbeat 10s
    tsswarm service create --detach --name web --publish 8080:80 nginx:1`)

  await expect.poll(() => fetchPage(server, 8080)).toMatch(/^1 \w+$/)
})
