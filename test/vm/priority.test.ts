/** Tests that the node's own processes come before its containers, with systemd and cgroup v2. */
import { beforeAll, expect, test } from 'vitest'
import { type Server, useServers } from './server.ts'
import { DEBIAN_13 } from './systems.ts'

const MIN_BYTES = 320 * 2 ** 20
const bootServer = useServers({ prefix: 'tsvp', number: 59 })
let server: Server

const sh = (script: string): Promise<string> => server.machine.sh(`cd /sys/fs/cgroup\n${script}`)

beforeAll(async () => {
  server = await bootServer(DEBIAN_13, 2)
  await server.install()
  await server.machine.sh(`tsswarm init --dispatcher-heartbeat 10s
    tsswarm image load --input nginx-1.tar`)
  const spin = 'for each in 1 2 3 4; do while :; do :; done & done; wait'
  await server.docker('run', '--detach', '--name', 'spin', 'nginx:1', 'sh', '-c', spin)
})

test('the slice has its weights and protections, and holds all processes but containers', async () => {
  const settings = await sh(`cat tsswarm.slice/cpu.weight; cd tsswarmd.slice
    cat cpu.weight io.weight memory.min *.service/memory.min`)
  const programs = await sh(
    'for pid in $(cat tsswarmd.slice/*/cgroup.procs); do cat /proc/$pid/comm || true; done',
  )

  const min = String(MIN_BYTES)
  expect(settings.split('\n')).toEqual(['100', '1000', 'default 10000', min, min, min])
  expect(Number(await sh('cat tsswarmd.slice/memory.low'))).toBeGreaterThan(150 * 2 ** 20)
  expect(programs.split('\n')).toEqual(expect.arrayContaining(['containerd', 'containerd-shim']))
})

test('a busy process of the slice gets most of the processor', async () => {
  const used =
    await sh(`show() { sed -n 's/^usage_usec //p' tsswarmd.slice/cpu.stat tsswarm.slice/cpu.stat; }
    show; systemd-run --quiet --wait --slice tsswarmd.slice timeout 10 sh -c 'while :; do :; done' || true; show`)

  const [own = 0, theirs = 0, ownAfter = 0, theirsAfter = 0] = used.split('\n').map(Number)
  expect(theirsAfter).toBeGreaterThan(theirs)
  expect(ownAfter - own).toBeGreaterThan(4 * (theirsAfter - theirs))
  await server.docker('rm', '--force', 'spin')
})

test('a container that takes all memory is killed, and the slice keeps its own', async () => {
  const readBytes = async (): Promise<number> =>
    Number(await sh('cat tsswarmd.slice/memory.current'))
  const show = 'systemctl show --property MainPID --value tsswarm tsswarm-keeper'
  const [pids, bytes] = [await sh(show), Math.min(await readBytes(), MIN_BYTES)]
  const grow = 'for each in 1 2 3; do dd if=/dev/zero of=/dev/null bs=900M & done; wait'

  await server.docker('run', '--detach', '--name', 'grow', 'nginx:1', 'sh', '-c', grow)

  await expect.poll(() => sh("sed -n 's/^oom_kill //p' tsswarm.slice/memory.events")).not.toBe('0')
  expect(await readBytes()).toBeGreaterThan(0.8 * bytes)
  expect(await sh(show)).toBe(pids)
  await server.docker('rm', '--force', 'grow')
})

test('`doctor` warns only of the disk, until that obeys weights', async () => {
  const listWeak = async (): Promise<readonly string[]> =>
    (await sh('tsswarm doctor || true')).match(/(?<=containers that use all ).*?(?= can)/g) ?? []

  await expect.poll(listWeak).toEqual(['disk bandwidth'])
  await sh('modprobe bfq; echo bfq | tee /sys/block/vd?/queue/scheduler; systemctl daemon-reload')
  await expect.poll(listWeak).toEqual([])
})
