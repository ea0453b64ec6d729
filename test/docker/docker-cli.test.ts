/**
 * Runs the unmodified docker CLI against tsswarm's HTTP API on a socket, and checks the output of
 * its commands. The API uses the production handlers and control loops. These tests are skipped if
 * the docker CLI is not installed.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type ApiServer, newApi } from '../../api/server/server.ts'
import { silentLog } from '../../lib/log.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { SMALL_WORLD, TestBackend } from '../backend.ts'
import { cluster, network } from '../build.ts'
import { CliSwarm } from '../cli-world.ts'
import { needing } from '../outside-inputs.ts'
import { findDockerInput } from './client.ts'

const run = promisify(execFile)
const INGRESS = network({
  id: 'ingress',
  spec: { annotations: { name: 'ingress' }, ingress: true },
})

describe('docker', needing(findDockerInput()), () => {
  let folder = ''
  let api: ApiServer
  const backend = new TestBackend()

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'tsswarm-docker-'))
    api = newApi({ backend, log: silentLog })
    await api.listen({ kind: 'unix', path: join(folder, 'docker.sock') })
  })

  afterAll(async () => {
    await api.close()
    rmSync(folder, { recursive: true })
  })

  async function docker(command: string, ...args: readonly string[]): Promise<string> {
    const env = { PATH: process.env['PATH'], HOME: folder, DOCKER_CONFIG: folder }
    const host = `unix://${join(folder, 'docker.sock')}`
    const { stdout } = await run('docker', ['-H', host, ...command.split(' '), ...args], { env })
    return stdout.trim()
  }

  test('info and version', async () => {
    expect(await docker('version', '--format', '{{.Server.APIVersion}}')).toBe('1.55')
    const format = '{{.Swarm.LocalNodeState}} {{.Swarm.Managers}}/{{.Swarm.Nodes}}'
    expect(await docker('info', '--format', format)).toBe('active 1/2')
    expect(await docker('info')).toContain('Heartbeat Period: 2 seconds')
  })

  test('docker stack deploy and tsswarm stack deploy do not undo each other', async () => {
    const file = join(import.meta.dirname, 'transcripts/shop.yaml')
    const swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, networks: [INGRESS] }))
    const both = async (): Promise<readonly string[]> => {
      const env = { PATH: process.env['PATH'], HOME: folder, DOCKER_CONFIG: folder }
      const options = ['--detach=true', '--resolve-image', 'never', '-c', file, 'shop']
      await run('docker', ['-H', swarm.host, 'stack', 'deploy', ...options], { env })
      const plan = await swarm.run('stack', 'plan', '--resolve-image', 'never', '-f', file, 'shop')
      await swarm.run('stack', 'deploy', '--resolve-image', 'never', '-f', file, 'shop')
      return plan.out.trim().split('\n')
    }
    try {
      // Each of two rounds deploys with docker first and with tsswarm second. Only tsswarm adds
      // service dependencies. In the second round, docker must not remove them.
      expect(await both()).toEqual([
        '~ service shop_api',
        '    Dependencies: nothing -> {"Service":"shop_db","Condition":"started"}',
      ])
      expect(await both()).toEqual(['stack shop: no changes'])
    } finally {
      await swarm.close()
    }
  })

  test('docker stack deploy keeps the tasks of a stack that tsswarm has created', async () => {
    const file = join(import.meta.dirname, 'transcripts/shop.yaml')
    const swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, networks: [INGRESS] }))
    const listTasks = async (): Promise<string> =>
      (await swarm.run('stack', 'ps', '-q', 'shop')).out
    try {
      await swarm.run('stack', 'deploy', '--resolve-image', 'never', '-f', file, 'shop')
      const before = await listTasks()

      const env = { PATH: process.env['PATH'], HOME: folder, DOCKER_CONFIG: folder }
      const options = ['--detach=true', '--resolve-image', 'never', '-c', file, 'shop']
      await run('docker', ['-H', swarm.host, 'stack', 'deploy', ...options], { env })

      expect([before !== '', await listTasks()]).toEqual([true, before])
    } finally {
      await swarm.close()
    }
  })

  test('service update and rollback keep a schedule, and begin no run', async () => {
    const clusters = [cluster({ clusterVersion: CLUSTER_VERSION })]
    const swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, clusters }))
    const ask = async (command: string): Promise<string> => {
      const env = { PATH: process.env['PATH'], HOME: folder, DOCKER_CONFIG: folder }
      return (await run('docker', ['-H', swarm.host, ...command.split(' ')], { env })).stdout.trim()
    }
    try {
      const create = 'service create --no-resolve-image --name report --schedule @daily report:1'
      await swarm.run(...create.split(' '))
      await ask('service update -d --env-add A=b report')
      await ask('service rollback -d report')
      await ask('service update -d --force report')

      expect(await ask('service ps -q report')).toBe('')
      expect((await swarm.run('service', 'inspect', '--pretty', 'report')).out).toMatch(
        /Cron: +@daily/,
      )
    } finally {
      await swarm.close()
    }
  })

  test('node ls, inspect, update', async () => {
    const format = '{{.ID}} {{.Hostname}} {{.Availability}} {{.ManagerStatus}}'

    await docker('node update --availability drain --label-add zone=a beta')

    expect(
      (await docker('node ls', '--format', format)).split('\n').map((line) => line.trim()),
    ).toEqual(['node1 alpha Active Leader', 'node2 beta Drain'])
    expect(await docker('node inspect self --pretty')).toContain('Hostname:              \talpha')
    await expect(docker('node demote alpha')).rejects.toThrow('last manager of the swarm')
    await docker('node update --availability active beta')
  })

  test('service create, ls, ps, inspect, scale, update, rm', async () => {
    const settings = '-q --update-monitor 1s --env A=b --publish mode=host,target=80,published=8080'

    await docker(`service create --name web --replicas 2 ${settings} nginx:1`)

    const format = '{{.Name}} {{.Mode}} {{.Replicas}} {{.Image}}'
    expect(await docker('service ls', '--format', format)).toBe('web replicated 2/2 nginx:1')
    await docker('service scale -d web=1')
    expect(await docker('service ls', '--format', format)).toBe('web replicated 1/1 nginx:1')
    await docker('service update -d --image nginx:2 --env-add C=d web')
    const inspected =
      '{{.Spec.TaskTemplate.ContainerSpec.Image}} {{len .Spec.TaskTemplate.ContainerSpec.Env}}'
    expect(await docker('service inspect web', '--format', inspected)).toBe('nginx:2 2')
    expect(
      await docker('service ps web -f desired-state=running', '--format', '{{.Name}} {{.Image}}'),
    ).toBe('web.1 nginx:2')
    expect(await docker('service rm web')).toBe('web')
    expect(await docker('service ls -q')).toBe('')
  })

  test.each([
    ['', 'start-first rollback start-first pause'],
    ['--mount source=data,target=/data ', 'stop-first rollback stop-first pause'],
    [
      '--update-order stop-first --update-failure-action pause --rollback-order stop-first ',
      'stop-first pause stop-first pause',
    ],
  ])('service inspect shows how a service with "%s" is updated', async (flags, shown) => {
    const format = ['Update', 'Rollback'].map(
      (kind) => `{{with .Spec.${kind}Config}}{{.Order}} {{.FailureAction}}{{end}}`,
    )
    await docker(`service create -d --name own ${flags}nginx`)

    const inspected = await docker('service inspect own', '--format', format.join(' '))

    await docker('service rm own')
    expect(inspected).toBe(shown)
  })

  test('service create on the host network, and as a global service', async () => {
    await docker('service create -d --name host --network host --mode global nginx')

    expect(await docker('service ls', '--format', '{{.Name}} {{.Mode}} {{.Replicas}}')).toBe(
      'host global 2/2',
    )
    await docker('service rm host')
  })

  test('network create from a config-only one', async () => {
    const own = '--subnet 192.168.100.0/24 --gateway 192.168.100.1 --ip-range 192.168.100.64/26'
    await docker(`network create --config-only ${own} -o parent=eth0.100 lan-config`)
    await docker(
      'network create -d macvlan --scope swarm --config-from lan-config --attachable lan',
    )

    const columns = '{{.Name}} {{.Driver}} {{.Scope}}'
    expect(await docker('network ls -f type=custom', '--format', columns)).toBe(
      'lan macvlan swarm\nlan-config null local',
    )
    expect(await docker('network inspect lan', '--format', '{{.ConfigFrom.Network}}')).toBe(
      'lan-config',
    )
    await docker('network rm lan lan-config')
  })

  test('jobs', async () => {
    await docker('service create -d --name job --mode replicated-job --replicas 3 nginx')
    await docker('service create -d --name each --mode global-job nginx')

    expect(await docker('service ls', '--format', '{{.Name}} {{.Mode}} {{.Replicas}}')).toBe(
      'each global job 2/2 (0/2 completed)\njob replicated job 3/3 (0/3 completed)',
    )
    await docker('service scale -d job=5')
    expect(await docker('service inspect job', '--format', '{{json .Spec.Mode}}')).toBe(
      '{"ReplicatedJob":{"MaxConcurrent":3,"TotalCompletions":5}}',
    )
    await docker('service rm job each')
  })

  const refused = [
    ['-p 80:80', 'service needs ingress network, but no ingress network is present'],
    ['--health-interval 1us', 'Interval in HealthConfig cannot be less than 1ms'],
    ['--sysctl a=b', 'sysctl "a" is not in a separate kernel namespace'],
    ['--network net', 'network net not found'],
    ['--constraint node.role=x', 'constraint expected one operator from ==, !='],
    ['--name a.b', 'name must be valid as a DNS name component'],
    ['--limit-memory 1M', 'Must be at least 4MiB'],
  ] as const
  test.each(refused)('service create %s is refused', async (flags, message) => {
    await expect(docker(`service create -d ${flags} nginx`)).rejects.toThrow(message)
    expect(await docker('service ls -q')).toBe('')
  })

  test('service logs', async () => {
    await docker('service create -d --name chatty nginx')
    const [task] = [...backend.store.view().tasks.list()].filter(
      ({ serviceAnnotations }) => serviceAnnotations?.name === 'chatty',
    )
    const { id, nodeId } = task ?? { id: '', nodeId: '' }
    backend.logEvents = [
      { kind: 'line', nodeId, taskId: id, line: { ...emptyLogLine, text: Buffer.from('hello\n') } },
    ]

    expect(await docker('service logs chatty')).toMatch(
      /^chatty\.1\.[a-z0-9]+@(alpha|beta) +\| hello$/,
    )
    await docker('service rm chatty')
  })

  test.each(['secret', 'config'])('%s create, ls, inspect, rm', async (kind) => {
    const file = join(folder, 'data')
    writeFileSync(file, 'hunter2')

    await docker(`${kind} create -l a=b key ${file}`)

    expect(await docker(`${kind} ls`, '--format', '{{.Name}} {{.Labels}}')).toBe('key a=b')
    expect(await docker(`${kind} inspect key`, '--format', '{{.Spec.Labels.a}}')).toBe('b')
    await expect(docker(`${kind} create key ${file}`)).rejects.toThrow('key already exists')
    expect(await docker(`${kind} rm key`)).toBe('key')
  })

  test('volume create, ls, inspect, rm, prune', async () => {
    const options = ['-o', 'type=tmpfs', '-o', 'device=tmpfs']

    expect(await docker('volume create --label of=web', ...options, 'data')).toBe('data')

    await docker('volume create')
    expect(await docker('volume ls -f name=data')).toBe('DRIVER    VOLUME NAME\nlocal     data')
    expect(
      await docker('volume inspect data', '--format', '{{.Labels.of}} {{.Options.type}}'),
    ).toBe('web tmpfs')
    expect(await docker('volume prune --force')).toContain('Total reclaimed space: 4.096kB')
    await backend.volumes.refer('data', 't1')
    await expect(docker('volume rm data')).rejects.toThrow(
      'Error response from daemon: remove data: volume is in use - [t1]',
    )
  })

  test('service create with a volume subpath and options', async () => {
    const mount =
      'type=volume,src=v,dst=/v,volume-subpath=a,volume-driver=local,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-label=of=web'

    await docker(`service create -d --name stateful --mount ${mount} nginx`)

    const format = '{{json (index .Spec.TaskTemplate.ContainerSpec.Mounts 0).VolumeOptions}}'
    expect(JSON.parse(await docker('service inspect stateful', '--format', format))).toEqual({
      Labels: { of: 'web' },
      DriverConfig: { Name: 'local', Options: { device: 'tmpfs', type: 'tmpfs' } },
      Subpath: 'a',
    })
    await docker('service rm stateful')
  })

  test('swarm join-token and update', async () => {
    const before = await docker('swarm join-token -q worker')

    expect(await docker('swarm join-token worker')).toContain('docker swarm join --token')
    expect(await docker('swarm join-token --rotate -q worker')).not.toBe(before)
    await docker('swarm update --task-history-limit 3 --dispatcher-heartbeat 3s')
    expect(await docker('info')).toContain('Task History Retention Limit: 3')
    await expect(docker('swarm leave')).rejects.toThrow('You are attempting to leave the swarm')
  })
})
