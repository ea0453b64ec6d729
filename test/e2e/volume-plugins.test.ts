/**
 * Tests volumes of `rclone serve docker` on two hosts, each with its own folder for plugins. A
 * folder of this machine is the remote storage. The tests build on each other.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { newImageArchive } from '../docker/engines.ts'
import { ROOT } from '../tools.ts'
import { BareHosts, type Name } from './machine-hosts.ts'
import { buildOwnArchive } from './release-archive.ts'

const hosts = new BareHosts({ prefix: 'tspl', number: 92 }, ['a', 'b'])
const remote = join(hosts.folder, 'remote')
const STACK = `services:
  web:
    image: web:1
    command: sh -c 'cat /data/note || echo empty; exec sleep 1d'
    stop_signal: KILL
    volumes: [files:/data]
    deploy: { placement: { constraints: [node.hostname==b] } }
volumes:
  files: { driver: rclone, driver_opts: { remote: ${remote} } }`
const [, UNIT] =
  /```ini\n(.*?)```/s.exec(readFileSync(join(ROOT, 'docs/volume-plugins.md'), 'utf8')) ?? []
const RARELY = { interval: 500 }

const tsswarm = (words: string, name: Name = 'a'): Promise<string> =>
  hosts.runBeside(name, `cd ${hosts.folder}; tsswarm ${words}`)
const listTasks = (): Promise<string> =>
  tsswarm("service ps --no-trunc --format '{{.CurrentState}} {{.Error}}' app_web")
const signalPlugin = (signal: string): string => hosts.runOn('b', `pkill -${signal} -x rclone`)

async function startPlugin(name: Name, prefix = ''): Promise<void> {
  // These hosts have none of systemd's usual targets, and a test decides when the plugin returns.
  const unit = `${UNIT}[Unit]\nDefaultDependencies=no\n[Service]\nRestart=no\n`
  writeFileSync(
    hosts.pathOn(name, '/etc/systemd/system/rclone.service'),
    unit.replace('ExecStart=', `$&${prefix} `),
  )
  await hosts.runBeside(name, 'systemctl daemon-reload; systemctl restart rclone')
  await expect
    .poll(() => tsswarm("info --format '{{.Plugins.Volume}}'", name), RARELY)
    .toContain('rclone')
}

beforeAll(async () => {
  mkdirSync(remote)
  writeFileSync(join(hosts.folder, 'image.tar'), newImageArchive())
  writeFileSync(join(hosts.folder, 'compose.yaml'), STACK)
  const [{ path }] = await Promise.all([buildOwnArchive(), hosts.start()])
  await hosts.runScript(
    `ssh-keyscan a b >~/.ssh/known_hosts; tsswarm machine add --allow-unsigned --archive ${path} a b`,
  )
  await tsswarm('swarm update --production=false --yes')
  await tsswarm('load --input image.tar')
  await tsswarm('load --input image.tar', 'b')
})

afterAll(() => hosts.close())

test('a container writes through the plugin', async () => {
  const create = `volume create --driver rclone --opt remote=${remote} own`
  await expect(tsswarm(create)).rejects.toThrow('volume plugin "rclone" not found')
  await startPlugin('a')

  await tsswarm(create)
  await tsswarm(create)
  await tsswarm("run --rm --volume own:/data web:1 sh -c 'echo written >/data/note'")

  expect(readFileSync(join(remote, 'note'), 'utf8')).toBe('written\n')
  expect(await tsswarm("volume inspect --format '{{.Driver}} {{json .Options}}' own")).toBe(
    `rclone {"remote":"${remote}"}\n`,
  )
  await expect.poll(() => hosts.runOn('a', 'cat /proc/mounts')).not.toContain('rclone')
})

test('a task waits until its node has the plugin, and then reads the file', async () => {
  await tsswarm('stack deploy --detach app')
  await expect.poll(listTasks, RARELY).toMatch(/^Pending .*missing plugin on 1 node/)

  await startPlugin('b')

  await expect.poll(() => tsswarm('service logs --raw app_web'), RARELY).toBe('written\n')
  expect(await tsswarm('stack export app')).toContain('driver: rclone')
})

test('a service that omits the driver gets no empty folder on another node', async () => {
  // The managers know of the volume only once its node has reported it.
  await expect.poll(() => tsswarm('volume status'), RARELY).toMatch(/app_files.*external/i)
  await tsswarm(
    'service create --detach --name careless --constraint node.hostname==a --mount source=app_files,target=/data web:1',
  )

  await expect
    .poll(() => tsswarm('service ps --no-trunc careless'), RARELY)
    .toMatch(/Pending .*app_files/)
  await tsswarm('service rm careless')
})

test.each(['update app_files --standbys 1', 'adopt app_files a --empty'])(
  'volume %s is refused',
  async (words) => {
    await expect(tsswarm(`volume ${words}`)).rejects.toThrow('a plugin keeps volume app_files')
  },
)

test('a token needs the grant for all host paths, whatever the options look like', async () => {
  const token = await tsswarm('token create ci --role deploy --grant remote-volumes')
  const mount = 'source=x,target=/x,volume-driver=rclone,volume-opt=type=nfs,volume-opt=device=:/x'

  await expect(
    hosts.runBeside(
      'a',
      `TSSWARM_TOKEN=${token.trim()} tsswarm service create --detach --mount ${mount} web:1`,
    ),
  ).rejects.toThrow('host-path')
})

test('a hung plugin delays no other task, and costs no running one', async () => {
  signalPlugin('STOP')
  const waiting = tsswarm('run --rm --volume app_files:/data web:1 true', 'b').catch(String)

  await tsswarm(
    'service create --name job --mode replicated-job --constraint node.hostname==b --mount source=plain,target=/data web:1 true',
  )
  await waiting
  signalPlugin('CONT')

  expect(await listTasks()).toMatch(/^Running .*\n$/)
})

test('a dead mount ends its task, also after a restart of the daemon, and the next task waits', async () => {
  hosts.runOn('b', 'systemctl restart tsswarm')
  await expect.poll(() => tsswarm('ps', 'b'), RARELY).toContain('app_web')

  signalPlugin('KILL')

  await expect
    .poll(listTasks, RARELY)
    .toMatch(/^(?:Pending|Preparing) .*plugin.*\nFailed .*has lost its mount/)
})

test('a plugin whose mounts the host cannot see gives no task an empty folder', async () => {
  await startPlugin('b', 'unshare --mount')
  await expect.poll(listTasks, RARELY).toMatch(/^Preparing .*is an empty folder/)

  signalPlugin('KILL')

  await startPlugin('b')

  await expect
    .poll(() => tsswarm('service logs --raw app_web'), { ...RARELY, timeout: 90_000 })
    .toBe('written\nwritten\n')
})

test('a volume is removed only by its name, and only if no service mounts it', async () => {
  await tsswarm(`volume create --driver rclone --opt remote=${remote} app_files`)
  await tsswarm('volume prune --all --force')

  await expect(tsswarm('volume rm app_files')).rejects.toThrow('a service mounts the volume')
  await tsswarm('volume rm own')

  expect(await tsswarm('volume ls --quiet --filter driver=rclone')).toBe('app_files\n')
  expect(readFileSync(join(remote, 'note'), 'utf8')).toBe('written\n')
})

test('a database on a plugin has one writer in the swarm, even if its service omits the driver', async () => {
  await tsswarm('stack rm app')

  await tsswarm(
    'service create --detach --name db --replicas 2 --mount source=app_files,target=/var/lib/postgresql/data web:1',
  )

  const listStates = async (): Promise<string> =>
    (await tsswarm("service ps --format '{{.CurrentState}}' db")).split('\n').sort().join()
  await expect.poll(listStates, RARELY).toMatch(/Pending.*Running/)
})

test("a task's last write moves with it, although rclone's cache is on", async () => {
  const mount = `source=cached,target=/data,volume-driver=rclone,volume-opt=remote=${remote},volume-opt=vfs_cache_mode=writes`
  const script = 'trap "echo saved >/data/last; exit" TERM; cat /data/last; sleep 1d & wait'
  await tsswarm(
    `service create --name mover --update-monitor 1ms --constraint node.hostname==a --mount ${mount} web:1 sh -c '${script}'`,
  )
  await expect.poll(() => tsswarm('service logs mover 2>&1'), RARELY).toContain('No such file')

  await tsswarm(
    'service update --detach --constraint-rm node.hostname==a --constraint-add node.hostname==b mover',
  )

  await expect.poll(() => tsswarm('service logs --raw mover'), RARELY).toBe('saved\n')
  expect(JSON.parse(await tsswarm("volume inspect --format '{{json .Options}}' cached"))).toEqual({
    remote,
    vfs_cache_mode: 'writes',
  })
})

test('an upload delay gets a warning', async () => {
  const slow = STACK.replace('remote:', 'vfs-write-back: 5s, remote:').replace('==b', '==none')
  writeFileSync(join(hosts.folder, 'compose.yaml'), slow)
  const mount = `target=/data,volume-driver=rclone,volume-opt=remote=${remote},volume-opt=vfs_write_back=5s`

  for (const words of [
    'stack deploy --detach slow',
    `service create --detach --replicas 0 --mount ${mount} web:1`,
    `container create --mount ${mount} web:1`,
  ])
    expect(await tsswarm(`${words} 2>&1`)).toContain('can lose the last writes')
})

test('a container with a restart policy waits for its plugin', async () => {
  const inspect = (): Promise<string> =>
    tsswarm("container inspect --format '{{.State.Status}} {{.State.Error}}' kept", 'b')
  await tsswarm('run --detach --name kept --restart always -v app_files:/data web:1 sleep 1d', 'b')

  signalPlugin('KILL')
  await expect.poll(inspect, RARELY).toContain('cannot be mounted')
  await startPlugin('b')

  await expect.poll(inspect, RARELY).toMatch(/^running/)
})
