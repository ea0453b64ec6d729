/** Follows docs/any-network.md word for word, on three bare hosts behind NAT routers. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { buildImage, busyboxLayer, formatOciArchive } from '../../deploy/quickstart/image.ts'
import { followSection } from '../e2e/guide.ts'
import { BareHosts } from '../e2e/machine-hosts.ts'
import { ROOT } from '../tools.ts'
import { type Gateway, putBehindNat } from './nat.ts'

const GUIDE = readFileSync(join(ROOT, 'docs/any-network.md'), 'utf8').split(/^## /m)
const NET = { prefix: 'anynet', number: 238 }
const NAMES = ['a', 'b', 'c'] as const
const SOON = { timeout: 90_000, interval: 1_000 }
const LARGE_BYTES = 10_000_000
/** The task on `b` has a volume with the marker, and serves it. */
const DEPLOY = `tsswarm swarm update --production=false --yes
tsswarm network create back
tsswarm service create --name marker-web --network back --route web.test:80,http=only --stop-grace-period 1s \\
  --constraint node.labels.not!=yes --mount source=data,target=/data box:1 \\
  sh -c 'cd /data; [ -e page ] || { echo marker >page; head -c ${LARGE_BYTES} /dev/urandom >large; }; exec httpd -f'`

async function open(title: string, gateways: readonly Gateway[], roundTripMs: number) {
  const hosts = new BareHosts(NET, NAMES)
  onTestFinished(() => hosts.close())
  await hosts.start()
  const places = NAMES.map((name, at) => [name, gateways[at] ?? 'home'] as const)
  const cables = await putBehindNat(hosts, NET, places, roundTripMs)
  onTestFinished(() => {
    for (const cable of cables) cable.kill()
  })
  const run = async (script: string): Promise<string> => {
    const { status, output } = await hosts.runScript(`cd; ${script}`)
    expect(status, output).toBe(0)
    return output
  }
  for (const name of NAMES)
    hosts.runOn(
      name,
      'mkdir -p /etc/nebula; cp /lib/systemd/system/nebula@.service /etc/systemd/system',
    )
  const section = GUIDE.filter((each) => each.startsWith(title))
  const output = await followSection(section, title, { folder: hosts.home, run })
  const image = join(hosts.folder, 'box.tar')
  writeFileSync(
    image,
    formatOciArchive([
      buildImage({ name: 'box:1', layers: [busyboxLayer()], config: { Env: ['PATH=/bin'] } }),
    ]),
  )
  // Only the first host gets the image, so the others must fetch it from there.
  await hosts.runBeside('a', `tsswarm load --input ${image}`)
  await run(`for name in a c; do tsswarm node update --label-add not=yes $name; done\n${DEPLOY}
    tsswarm node update --label-rm not c`)
  const fetch = (path: string): Promise<string> =>
    hosts.runBeside('a', `curl -sm 60 -H 'Host: web.test' http://127.0.0.1/${path}`).catch(String)
  await expect.poll(() => fetch('page'), SOON).toBe('marker\n')
  return { hosts, run, fetch, output }
}

test('Several clouds', async ({ task }) => {
  const { hosts, run, fetch, output } = await open(task.name, Array(3).fill('one-to-one'), 50)
  const file = join(hosts.folder, 'capture')
  const tcpdump = ['tcpdump', '-Z', 'root', '-Ui', 'br0', '-w', file]
  const capture = spawn('ip', ['netns', 'exec', netnsOf(NET, 'net'), ...tcpdump])
  await once(capture.stderr, 'data')

  expect(await fetch('page?marker')).toBe('marker\n')
  await run(`tsswarm service create --name client --network back --constraint node.hostname==a box:1 sleep 999
    tsswarm exec client.1 wget -qO- http://marker-web/page
    tsswarm volume move data c`)
  await expect.poll(() => fetch('page'), SOON).toBe('marker\n')

  capture.kill()
  await once(capture, 'exit')
  expect(output).toContain('it encrypts all traffic')
  expect(output.match(/ 203\.0\.113\.\d +(?:Leader|Manager) +Ready/g)).toHaveLength(3)
  expect(readFileSync(file).length).toBeGreaterThan(LARGE_BYTES)
  expect(readFileSync(file).includes('marker')).toBe(false)
  expect(await run('tsswarm doctor')).toContain('no problem')
})

test('Behind a home router', async ({ task }) => {
  const { hosts, run, fetch } = await open(task.name, ['one-to-one'], 4)

  expect((await fetch('large | wc -c')).trim()).toBe(String(LARGE_BYTES))
  expect(await run('tsswarm exec marker-web.1 cat /sys/class/net/eth0/mtu')).toContain('1250')
  await run('tsswarm volume move data c')
  await expect.poll(() => fetch('page'), SOON).toBe('marker\n')

  // The daemon starts before the mesh.
  hosts.runOn('b', 'systemctl stop nebula@swarm; systemctl restart tsswarm')
  await expect.poll(() => run('tsswarm node ls'), SOON).toMatch(/ b +Down /)
  hosts.runOn('b', 'systemctl start nebula@swarm')
  await expect.poll(() => run('tsswarm node ls'), SOON).toMatch(/ b +Ready /)
  await expect.poll(() => hosts.runScript('tsswarm doctor'), SOON).toMatchObject({ status: 0 })
})
