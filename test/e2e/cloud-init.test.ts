/**
 * Runs the user data of `machine cloud-init` on a bare host. The user's computer stands in for
 * Windows. `test/vm/cloud-init.test.ts` lets the real cloud-init run the data.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { newSigner } from '../../node/io/signer.ts'
import { likeWindows } from './like-windows.ts'
import { BareHosts } from './machine-hosts.ts'
import { buildOwnArchive } from './release-archive.ts'

const hosts = new BareHosts({ prefix: 'tsci', number: 90 }, ['a', 'b'])
const { PATH, NODE_OPTIONS } = likeWindows(hosts.folder, '/usr/bin/ssh', '$PATH')

async function run(script: string): Promise<string> {
  const { status, output } = await hosts.runScript(
    `export PATH=${PATH} NODE_OPTIONS=${NODE_OPTIONS}\n${script}`,
  )
  if (status !== 0) throw new Error(output)
  return output
}

/** Returns only the errors, because the error of a command repeats its script. */
function boot(userData: string): Promise<string> {
  return hosts.runBeside('b', userData).catch(({ stderr }) => `failed: ${stderr}`)
}

beforeAll(async () => {
  const [{ path }] = await Promise.all([buildOwnArchive(), hosts.start()])
  await run(
    `ssh-keyscan a b >~/.ssh/known_hosts; tsswarm machine add --allow-unsigned --archive ${path} deploy@a`,
  )
})

afterAll(() => hosts.close())

test('an expired token, a rotated one and a false manager get nothing installed', async () => {
  const short = await run('tsswarm machine cloud-init --expires 1s --json').then(JSON.parse)
  const rotated = await run('tsswarm machine cloud-init')
  const { certificatePem } = await newSigner().createRoot(Date.now())
  const misled = rotated
    .replace(/root='[^']*'/, `root='${certificatePem}'`)
    .replace('sleep 10', 'break')
  await expect.poll(Date.now).toBeGreaterThan(Date.parse(short.ExpiresAt))

  expect(await boot(short.UserData)).toMatch(/^failed: .*has expired/)
  expect(await boot(misled)).toMatch(/^failed: curl.*(?:certificate|signature)/s)
  await run('tsswarm join-token --rotate worker')
  expect(await boot(rotated)).toMatch(/^failed: .*valid join token/)
  expect(hosts.runOn('b', 'ls -A /opt')).toBe('')
  expect(await run('tsswarm audit')).toMatch(/denied 403 .*expired.*denied 403 .*valid join/s)
})

test('a server without tar installs it before the download', async () => {
  const userData = await run('tsswarm machine cloud-init')
  const bare = 'PATH=/none; curl() { exit 1; }; dnf() { echo "dnf $*" >&2; false; }'

  expect(await boot(`${bare}\n${userData}`)).toMatch(/^failed: dnf install .*tar.*has no tar/s)
})

test('a limited token gets no user data', async () => {
  const script =
    'TSSWARM_TOKEN=$(tsswarm token create ci --role operator | grep -o "TSWTKN.*") tsswarm machine cloud-init'

  await expect(run(script)).rejects.toThrow('only an administrator')
})

test("a new server joins with the manager's release, and only once", async () => {
  const userData = await run('tsswarm machine cloud-init')

  expect(await boot(userData.replace("advertise=''", 'advertise=eth9'))).toMatch(
    /^failed: tsswarm: [^{\\]*eth9[^}\\]*$/m,
  )
  expect(await boot(userData)).toContain('has joined')

  await expect
    .poll(() => run("tsswarm node ls --format '{{.Status}} {{.EngineVersion}}'"))
    .toMatch(/^(Ready \S+\n)\1$/)
  expect(await run('tsswarm audit')).toMatch(/join token +[\d.:f]+ +ok +GET \/release/)
  expect(hosts.countLogins('b')).toBe(0)
  expect(await boot(userData)).toContain('in a swarm already')
  expect(await run('tsswarm machine add b')).toContain('is in the swarm already')
})
