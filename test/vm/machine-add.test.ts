/**
 * Follows the start of docs/first-hour.md: npm installs the command from this checkout's last
 * commit, and `machine add` sets up a Debian 13 server through its SSH server and sudo.
 */
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { followSection } from '../e2e/guide.ts'
import { ROOT } from '../tools.ts'
import { fetchPage, type Server, useServers } from './server.ts'
import { SSH_13 } from './systems.ts'

const GUIDE = readFileSync(join(ROOT, 'docs/first-hour.md'), 'utf8')
const PASSWORD = 'for sudo'

const bootServer = useServers({ prefix: 'tsva', number: 65 })
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-computer-'))
const env = {
  ...process.env,
  PATH: `${folder}/bin:${process.env['PATH']}`,
  npm_config_prefix: folder,
  TSSWARM_CONFIG: join(folder, 'config'),
  TSSWARM_HOST: '',
  DOCKER_HOST: '',
  XDG_CACHE_HOME: join(folder, 'cache'),
}
let server: Server

async function run(script: string): Promise<string> {
  const whole = `exec </dev/null 2>&1\n${script.replace('REPOSITORY_URL', `file://${ROOT}`)}`
  const running = promisify(execFile)('sh', ['-ec', whole], { cwd: folder, env })
  const { stdout } = await running.catch((error) =>
    Promise.reject(new Error(`${error}${error.stdout}`)),
  )
  return stdout
}

beforeAll(async () => {
  server = await bootServer(SSH_13, 6)
  const key = join(folder, 'key')
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key])
  const hostKey = await server.machine.sh(`useradd --create-home --groups sudo admin
    echo 'admin:${PASSWORD}' | chpasswd
    mkdir /home/admin/.ssh
    echo '${readFileSync(`${key}.pub`, 'utf8')}' >/home/admin/.ssh/authorized_keys
    systemctl start ssh
    cat /etc/ssh/ssh_host_ed25519_key.pub`)
  writeFileSync(join(folder, 'known_hosts'), `${server.address} ${hostKey}\n`)
  // `ssh` finds its files through /etc/passwd, so a wrapper keeps it away from the user's own.
  const options = `-F /dev/null -i ${key} -o UserKnownHostsFile=${folder}/known_hosts`
  mkdirSync(join(folder, 'bin'))
  writeFileSync(join(folder, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh ${options} "$@"\n`, {
    mode: 0o755,
  })
})

afterAll(() => {
  rmSync(folder, { recursive: true })
})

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
