/**
 * Lists each setting of services and volumes with its flag, its Compose key and its place in `stack
 * export`. The flag, the key and the exported file must all store the same.
 */
import { expect, onTestFinished, test } from 'vitest'
import { Budget } from '../../lib/compose/budget.ts'
import { loadText } from '../../lib/compose/project.ts'
import { at, type Json, setAt } from '../../lib/json/json.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'
import { volumeDataCommands } from '../command/volume-data.ts'
import { nameOfFlag } from '../command.ts'
import { CREATE_FLAGS, UPDATE_FLAGS } from '../service/flags.ts'

/** The place in the export is the Compose key, unless the row names another. */
type Row = readonly [flag: string, key: string, value: Json, exported?: string]
type Keys = Readonly<Record<string, Json>>

const LABELS = 'deploy.labels'
const SERVICE: readonly Row[] = [
  ['image y --label-add com.docker.stack.image=y', 'image', 'y'],
  ['args a', 'command', ['a']],
  ['entrypoint e', 'entrypoint', ['e']],
  ['env-add A=b', 'environment.A', 'b'],
  ['user u', 'user', 'u'],
  ['group-add g', 'group_add', ['g']],
  ['workdir /w', 'working_dir', '/w'],
  ['hostname h.example.com', 'hostname', 'h.example.com'],
  ['read-only', 'read_only', true],
  ['tty', 'tty', true],
  ['interactive', 'stdin_open', true],
  ['init', 'init', true],
  ['stop-signal SIGINT', 'stop_signal', 'SIGINT'],
  ['stop-grace-period 1d', 'stop_grace_period', '1d'],
  ['label-add a=b', 'deploy.labels.a', 'b'],
  ['container-label-add a=b', 'labels.a', 'b'],
  ['replicas 2', 'deploy.replicas', 2],
  ['autoscale max=3,cpu=1', 'x-tsswarm.autoscale', { max: 3, cpu: 1 }, LABELS],
  ['follow tag', 'x-tsswarm.follow', 'tag', LABELS],
  ['public-ports 5432', 'x-tsswarm.public_ports', [5432], LABELS],
  ['route-add a.example.com:80', 'x-tsswarm.routes', ['a.example.com:80'], LABELS],
  ['replicas-max-per-node 2', 'deploy.placement.max_replicas_per_node', 2],
  ['constraint-add node.role==worker', 'deploy.placement.constraints', ['node.role==worker']],
  [
    'placement-pref-add spread=node.labels.a',
    'deploy.placement.preferences',
    [{ spread: 'node.labels.a' }],
  ],
  ['placement-strategy binpack', 'x-tsswarm.placement.strategy', 'binpack'],
  ['rebalance', 'x-tsswarm.placement.rebalance', true],
  ['affinity-add service=shop_db', 'x-tsswarm.placement.affinity', ['db']],
  ['anti-affinity-add service=shop_db', 'x-tsswarm.placement.anti_affinity', ['db']],
  ['max-unavailable 1', 'x-tsswarm.max_unavailable', 1],
  ['limit-cpu 2', 'deploy.resources.limits.cpus', 2],
  ['limit-memory 1g', 'deploy.resources.limits.memory', '1g'],
  ['limit-pids 9', 'deploy.resources.limits.pids', 9],
  ['reserve-cpu 1', 'deploy.resources.reservations.cpus', 1],
  ['reserve-memory 1g', 'deploy.resources.reservations.memory', '1g'],
  [
    'generic-resource-add a=1',
    'deploy.resources.reservations.generic_resources',
    [{ discrete_resource_spec: { kind: 'a', value: 1 } }],
  ],
  ['memory-swappiness 5', 'mem_swappiness', 5],
  ['oom-score-adj 5', 'oom_score_adj', 5],
  ['cpuset-cpus 0', 'cpuset', '0'],
  ['shm-size 1g', 'shm_size', '1g'],
  ['storage-opt size=1G', 'storage_opt.size', '1G'],
  ['ulimit-add nofile=9', 'ulimits.nofile', 9],
  ['device-add /dev/fuse', 'devices', ['/dev/fuse']],
  ['restart-condition none', 'deploy.restart_policy.condition', 'none'],
  ['restart-delay 1d', 'deploy.restart_policy.delay', '1d'],
  ['restart-max-attempts 2', 'deploy.restart_policy.max_attempts', 2],
  ['restart-window 1d', 'deploy.restart_policy.window', '1d'],
  ['restart-max-delay 1d', 'x-tsswarm.restart_max_delay', '1d'],
  ['disconnect-lost-after 1d', 'x-tsswarm.disconnect.lost_after', '1d'],
  ['disconnect-stop-after 1d', 'x-tsswarm.disconnect.stop_after', '1d'],
  ['disconnect-keep original', 'x-tsswarm.disconnect.keep', 'original'],
  ...['update', 'rollback'].flatMap((kind): readonly Row[] => [
    [`${kind}-parallelism 2`, `deploy.${kind}_config.parallelism`, 2],
    [`${kind}-delay 1d`, `deploy.${kind}_config.delay`, '1d'],
    [`${kind}-order start-first`, `deploy.${kind}_config.order`, 'start-first'],
    [`${kind}-monitor 1d`, `deploy.${kind}_config.monitor`, '1d'],
    [`${kind}-failure-action continue`, `deploy.${kind}_config.failure_action`, 'continue'],
    [`${kind}-max-failure-ratio 0.5`, `deploy.${kind}_config.max_failure_ratio`, 0.5],
  ]),
  ['health-cmd true', 'healthcheck.test', 'true'],
  ['health-interval 1d', 'healthcheck.interval', '1d'],
  ['health-timeout 1d', 'healthcheck.timeout', '1d'],
  ['health-retries 2', 'healthcheck.retries', 2],
  ['health-start-period 1d', 'healthcheck.start_period', '1d'],
  ['health-start-interval 1d', 'healthcheck.start_interval', '1d'],
  ['no-healthcheck', 'healthcheck.disable', true],
  ['log-driver local', 'logging.driver', 'local'],
  ['cap-add CAP_NET_ADMIN', 'cap_add', ['CAP_NET_ADMIN']],
  ['cap-drop CAP_CHOWN', 'cap_drop', ['CAP_CHOWN']],
  ['security-opt no-new-privileges', 'security_opt', ['no-new-privileges']],
  ['privileged', 'privileged', true],
  ['pid host', 'pid', 'host'],
  ['ipc host', 'ipc', 'host'],
  ['reach-add swarm-ports', 'x-tsswarm.reach', ['swarm-ports']],
  ['sysctl-add net.core.somaxconn=9', 'sysctls', ['net.core.somaxconn=9']],
  ['mount-add type=tmpfs,target=/t', 'volumes', [{ type: 'tmpfs', target: '/t' }]],
  ['secret-add pw', 'secrets', [{ source: 'pw', target: 'pw' }]],
  ['config-add source=conf,target=/c', 'configs', [{ source: 'conf', target: '/c' }]],
  ['host-add a:192.0.2.1', 'extra_hosts', ['a:192.0.2.1']],
  ['dns-add 192.0.2.1', 'dns', ['192.0.2.1']],
  ['dns-search-add a.test', 'dns_search', ['a.test']],
  ['dns-option-add ndots:2', 'dns_opt', ['ndots:2']],
  ['network-add name=shop_other,alias=web', 'networks', ['default', 'other']],
  [
    'publish-add target=80,mode=host,interface=eth1',
    'ports',
    [{ target: 80, mode: 'host', 'x-tsswarm': { interface: 'eth1' } }],
  ],
  ['publish-add target=80,mode=host', 'ports', [{ target: 80, mode: 'host' }]],
  ['endpoint-mode dnsrr', 'deploy.endpoint_mode', 'dnsrr'],
]

const JOB: readonly Row[] = [
  ['max-concurrent 2', 'x-tsswarm.max_concurrent', 2],
  ['schedule @hourly', 'x-tsswarm.schedule.cron', '@hourly'],
  ['timezone Europe/Berlin', 'x-tsswarm.schedule.timezone', 'Europe/Berlin'],
  ['schedule-overlap replace', 'x-tsswarm.schedule.overlap', 'replace'],
  ['schedule-deadline 1d', 'x-tsswarm.schedule.deadline', '1d'],
  ['schedule-timeout 1d', 'x-tsswarm.schedule.timeout', '1d'],
]

const SERVICE_CASES = [
  // As in Docker, each restart flag also stores the default delay. There are no tasks, because a
  // plan would restart one that no node can run.
  ...given({ 'deploy.restart_policy.delay': '5s', 'deploy.replicas': 0 }, SERVICE),
  ...given({ 'x-tsswarm.schedule.cron': '@daily', 'deploy.replicas': 3 }, JOB),
  ...given({ mem_limit: '1g' }, [['memory-swap 1g', 'memswap_limit', '2g']]),
  ...given({ 'logging.driver': 'local' }, [
    ['log-opt max-size=1m', 'logging.options.max-size', '1m'],
  ]),
  ...given({ 'x-tsswarm.follow.version': 'tag' }, [
    ['follow-interval 30s', 'x-tsswarm.follow.interval', '30s', LABELS],
    ['follow-rollback=false', 'x-tsswarm.follow.rollback', false, LABELS],
  ]),
]

/** These flags do not change a stored setting: the mode is fixed, and a canary is for one update. */
const KEY_CASES = [
  ...given({}, [['mode global', 'deploy.mode', 'global']]),
  ...given(
    { 'x-tsswarm': { routes: ['a.example.com:80'], canary: { share: '5%', promote: 'auto' } } },
    [
      ['canary 10%', 'x-tsswarm.canary.share', '10%', LABELS],
      ['promote manual', 'x-tsswarm.canary.promote', 'manual', LABELS],
      ['promote-after 1d', 'x-tsswarm.canary.observe', '1d', LABELS],
      ['promote-requests 50', 'x-tsswarm.canary.requests', 50, LABELS],
    ],
  ),
]

const BACKUP = { to: '/a', password_secret: 'pw', interval: '2d' }
/** The keys are those in a volume's `x-tsswarm`. */
const VOLUME_CASES = [
  ...given({ snapshots: true, backup: { ...BACKUP, to: 's3:host/a', credentials_secret: 'pw' } }, [
    ['credentials-secret key', 'backup.credentials_secret', 'key'],
  ]),
  ...given({}, [
    ['per-node', 'per_node', true],
    ['single-writer', 'single_writer', true],
    ['snapshots', 'snapshots', true],
    ['standbys 1', 'standbys', 1],
    ['mirrors 1', 'mirrors', 1],
    ['checkpoints', 'checkpoints', true],
    ['keep-old 2d', 'keep_old', '2d'],
  ]),
  ...given({ standbys: 1 }, [
    ['size 1g', 'size', '1g'],
    ['interval 1d', 'interval', '1d'],
    ['max-loss 1d', 'max_loss', '1d'],
  ]),
  ...given({ snapshots: true, backup: BACKUP }, [
    ['backup-to /b', 'backup.to', '/b'],
    ['password-secret key', 'backup.password_secret', 'key'],
    ['backup-interval 1d', 'backup.interval', '1d'],
    ['backup-at 03:00', 'backup.at', '03:00'],
    ['timezone Europe/Berlin', 'backup.timezone', 'Europe/Berlin'],
    ['check-interval 1d', 'backup.check_interval', '1d'],
    ['backup-timeout 1d', 'backup.timeout', '1d'],
    ['backup-exclude tmp', 'backup.exclude', ['tmp']],
    ['keep-last 2', 'backup.keep.last', 2],
    ['keep-daily 2', 'backup.keep.daily', 2],
    ['keep-weekly 2', 'backup.keep.weekly', 2],
    ['keep-hourly 2', 'backup.keep.hourly', 2],
    ['keep-monthly 2', 'backup.keep.monthly', 2],
    ['backup-command ["dump"]', 'backup.command', ['dump']],
    ['backup-stop', 'backup.stop', true],
    ['no-backup', 'backup', false],
  ]),
  ...given({ backup: { ...BACKUP, command: ['dump'] } }, [
    ['backup-service shop_db', 'backup.service', 'db'],
  ]),
]

const NO_SETTINGS =
  'name env-file force rollback plan detach quiet with-registry-auth no-resolve-image'
const PROJECT = {
  services: {
    web: { image: 'x' },
    db: {
      image: 'x',
      volumes: ['data:/d'],
      networks: ['other'],
      'x-tsswarm': { disconnect: { stop_after: '10s' } },
    },
  },
  networks: { other: {} },
  volumes: { data: {} },
  secrets: { pw: { external: true }, key: { external: true } },
  configs: { conf: { external: true } },
}
const WEB = 'services.web'
const DATA = 'volumes.data.x-tsswarm'

/** Adds the other keys that the settings need. */
function given(needs: Keys, rows: readonly Row[]) {
  return rows.map(([flag, key, value, exported = key]) => ({ flag, key, value, exported, needs }))
}

function fileOf(root: string, keys: Keys): string {
  const add = (file: Json, [key, value]: [string, Json]) =>
    setAt(file, `${root}.${key}`.split('.'), value)
  return JSON.stringify(Object.entries(keys).reduce(add, PROJECT))
}

async function run(swarm: StackSwarm, line: string): Promise<string> {
  const { code, out, err } = await swarm.cli.run(...line.split(' '))
  expect(code, err).toBe(0)
  return out
}

async function start(file: string): Promise<StackSwarm> {
  const swarm = await StackSwarm.start({ files: { text: 'x' } })
  onTestFinished(() => swarm.close())
  await run(swarm, 'network create --ingress ingress')
  for (const line of ['secret create pw', 'secret create key', 'config create conf'])
    await run(swarm, `${line} ${swarm.pathOf('text')}`)
  const { code, err } = await swarm.deploy(file)
  expect(code, err).toBe(0)
  return swarm
}

/** A plan exits with 0 if the file changes nothing, and with 2 otherwise. */
async function expectPlan(swarm: StackSwarm, file: string, wanted: 0 | 2): Promise<void> {
  const { code, out, err } = await swarm.deploy(file, '--plan')
  expect(code, out + err).toBe(wanted)
}

async function expectExport(swarm: StackSwarm, place: string): Promise<void> {
  const text = await run(swarm, 'stack export shop')
  const { model } = loadText({ name: 'shop', text, budget: new Budget() })
  expect(at(model, ...place.split('.')), text).toBeDefined()
  await expectPlan(swarm, text, 0)
}

test('every flag of services and volumes is listed', () => {
  const namesOf = (flags: readonly string[]) =>
    new Set(flags.map((flag) => nameOfFlag(flag).replace(/-(?:add|rm)$/, '')))
  const listed = [...SERVICE_CASES, ...KEY_CASES]
    .map(({ flag }) => flag)
    .concat(NO_SETTINGS.split(' '))
  const ofVolumes = volumeDataCommands.find(({ name }) => name === 'update')?.flags ?? []

  expect(namesOf(listed.map((flag) => `--${flag}`))).toEqual(
    namesOf([...CREATE_FLAGS, ...UPDATE_FLAGS].map(({ flags }) => flags)),
  )
  expect(namesOf(VOLUME_CASES.map(({ flag }) => `--${flag}`))).toEqual(
    namesOf(ofVolumes.map(({ flags }) => flags)),
  )
})

test.each(SERVICE_CASES)(
  'service flag $flag is $key',
  async ({ flag, key, value, exported, needs }) => {
    const swarm = await start(fileOf(WEB, needs))
    const file = fileOf(WEB, { ...needs, [key]: value })
    await expectPlan(swarm, file, 2)

    await run(swarm, `service update -d --no-resolve-image --${flag} shop_web`)

    await expectPlan(swarm, file, 0)
    await expectExport(swarm, `${WEB}.${exported}`)
  },
)

test.each(KEY_CASES)('service key $key is exported', async ({ key, value, exported, needs }) => {
  await expectExport(await start(fileOf(WEB, { ...needs, [key]: value })), `${WEB}.${exported}`)
})

test.each(VOLUME_CASES)(
  'volume flag $flag is $key',
  async ({ flag, key, value, exported, needs }) => {
    const read = (swarm: StackSwarm) =>
      [...swarm.view().volumes.list()].map(({ settings }) => settings)
    const byFlag = await start(fileOf(DATA, needs))
    const byKey = await start(fileOf(DATA, { ...needs, [key]: value }))
    expect(read(byFlag)).not.toEqual(read(byKey))

    await run(byFlag, `volume update shop_data --${flag}`)

    expect(read(byFlag)).toEqual(read(byKey))
    await expectExport(byKey, `${DATA}.${exported}`)
  },
)
