/** Reboots a manager with a lock and a worker with `machine reboot`, on hosts with systemd. */
import { readFileSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { EXTEND_SHUTDOWN } from '../../node/host-shutdown.ts'
import { BareHosts, type Name } from './machine-hosts.ts'
import { buildOwnArchive } from './release-archive.ts'

const hosts = new BareHosts({ prefix: 'reboot', number: 232 }, ['a', 'b'], 'disk')
const NODES = "tsswarm node inspect --format '{{.Spec.Availability}} {{len .Spec.Labels}}' a b"

async function run(script: string): Promise<string> {
  const { status, output } = await hosts.runScript(script)
  expect(status, output).toBe(0)
  return output
}

async function restart(name: Name): Promise<void> {
  await hosts.untilHalted(name)
  await hosts.powerOn(name)
}

beforeAll(async () => {
  await hosts.start()
  await run(`ssh-keyscan -t ed25519 a b >~/.ssh/known_hosts
    tsswarm machine add --allow-unsigned --archive '${(await buildOwnArchive()).path}' a b
    tsswarm swarm update --autolock`)
})

afterAll(() => hosts.close())

test('nothing is rebooted unless it is required', async () => {
  expect(await run('tsswarm machine reboot --all --if-required')).toMatch(/a: needs no reboot/)
})

test('a host that stays off ends the run, and the next run reboots no host twice', async () => {
  const readBoot = (name: Name): string => hosts.runOn(name, 'cat /proc/sys/kernel/random/boot_id')
  for (const name of ['a', 'b'] as const) hosts.runOn(name, 'touch /run/reboot-required')
  const before = readBoot('a')

  const [{ status, output }] = await Promise.all([
    hosts.runScript('tsswarm machine reboot --all --if-required --timeout 10s'),
    hosts.untilHalted('b'),
  ])

  expect([status, output]).toEqual([
    1,
    expect.stringMatching(/^b: it has not come back within 10 s/m),
  ])
  expect([readBoot('a'), await run(NODES)]).toEqual([before, 'active 1\ndrain 1\n'])
  expect((await hosts.runScript('tsswarm doctor')).output).toContain('a reboot is pending')
  await hosts.powerOn('b')
  const second = readBoot('b')
  await expect.poll(() => run('tsswarm node ls')).not.toContain('Down')
  expect(await hosts.runScript('tsswarm machine reboot a')).toEqual({
    status: 1,
    output: expect.stringMatching(/b: another run has not finished.*Nothing was rebooted/s),
  })

  await Promise.all([run('tsswarm machine reboot --all'), restart('a')])

  expect([readBoot('b'), await run(NODES)]).toEqual([second, 'active 0\nactive 0\n'])
})

test("a long handover outlasts systemd's limits for the daemon and for the shutdown", async () => {
  // The limits are short here, and a stop command plays the handover.
  const script = `${EXTEND_SHUTDOWN}; sleep 12; systemctl list-jobs >/run/jobs.new; mv /run/jobs.new /run/jobs`
  writeFileSync(hosts.pathOn('b', '/run/handover'), script)
  hosts.runOn(
    'b',
    `cd /run/systemd/system; mkdir -p tsswarm.service.d reboot.target.d
    printf '[Service]\\nTimeoutStopSec=10\\nExecStop=sh -e /run/handover\\n' >tsswarm.service.d/short.conf
    printf '[Unit]\\nJobTimeoutSec=10\\nAfter=halted.service\\n' >reboot.target.d/short.conf
    systemctl daemon-reload; systemctl start --no-block reboot.target`,
  )

  await expect
    .poll(() => readFileSync(hosts.pathOn('b', '/run/jobs'), 'utf8'))
    .toMatch(/reboot.target +start +waiting/)
})
