/** Deploys files in the shapes that self-hosted projects publish, and files with several faults. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { containerOf } from '../../engine/runtime/task-container.ts'
import { assert } from '../../lib/assert.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
})

afterEach(() => swarm.close())

/** Returns the lines of a refusal, each from its line number on. */
async function listFaults(file: string): Promise<readonly string[]> {
  const { code, err } = await swarm.deploy(file)
  expect([code, swarm.view().services.size]).toEqual([1, 0])
  return err
    .trimEnd()
    .replaceAll(/^.*compose\.yaml:/gm, '')
    .split('\n')
}

/** Returns the variables that the container of `app` gets. */
function readEnv(): readonly string[] {
  const [task] = swarm.view().tasks.by('service', swarm.getService('app').id)
  assert(task !== undefined, 'the service has a task')
  const platform = { os: 'linux', architecture: 'amd64' }
  return containerOf(task, { hostname: 'h1', platform }).env
}

describe('one error lists', () => {
  test('the faults of all kinds, in the order of their lines', async () => {
    const file = `services:
  app:
    image: app
    cpu_shares: 2
    port: [80]
    env_file: [a.env, b.env]
    environment: ["A=\${A:?}", "B=\${B:?}"]
    depends_on: [cache]
  db:
    image: db
    uts: host
    shm_size: big
    ports: [x, y]
    volumes: ["one:/1", "two:/2"]
secrets: { key: { fiel: key } }`

    expect(await listFaults(file)).toEqual(
      [
        /^4: services.app.cpu_shares: /,
        /^5: services.app: unknown key "port"/,
        /^6: .*there is no file .*a\.env/,
        /^6: .*there is no file .*b\.env/,
        /^7: .*required variable A /,
        /^7: .*required variable B /,
        /^8: .*"cache": there is no such service/,
        /^11: services.db.uts: /,
        /^12: .*invalid size "big"/,
        /^13: services.db.ports\[0]/,
        /^13: services.db.ports\[1]/,
        /^14: .*"one" is not defined/,
        /^14: .*"two" is not defined/,
        /^15: secrets.key: unknown key "fiel"/,
      ].map((line) => expect.stringMatching(line)),
    )
  })

  test('the unsupported keys of a file that is otherwise valid', async () => {
    const file = `services:
  a: { image: a, runtime: x, networks: [lan] }
  b: { image: b, uts: host, cgroup_parent: x }
networks: { lan: { driver: macvlan } }`

    expect(await listFaults(file)).toHaveLength(4)
  })

  test.each([
    [`image: "\${TAG:?}"`],
    ['image: a, mem_limit: lots, memswap_limit: 1g'],
    [`image: a, entrypoint: [], command: "\${RUN:?}"`],
    ['image: a, profiles: 5, depends_on: [other]'],
  ])('no fault that only follows from the one in %s', async (keys) => {
    expect(await listFaults(`services:\n  app: { ${keys} }`)).toHaveLength(1)
  })

  test('all external volumes that are missing', async () => {
    swarm.reportVolumes('node1', ['there'])
    const file = `services:
  app: { image: app, volumes: ["files:/f", "queue:/q", "there:/t"] }
  db: { image: db, volumes: ["rows:/r", "files:/f"] }
volumes: { files: &e { external: true }, queue: *e, rows: *e, there: *e }`

    expect(await listFaults(file)).toEqual([
      expect.stringContaining('the volumes files, queue, rows are external, but no node has them'),
    ])
  })
})

describe('a variable with {{', () => {
  const withValue = (value: string): string =>
    `services:\n  app: { image: app, environment: { A: ${JSON.stringify(value)} } }`

  test.each([
    '{{.Name}}',
    'Hello {{ user.Task }}, {{#if a}}b{{/if}}',
    'pass{{word',
    'ab{{1}}cd',
    '{{{raw}}} {{{{',
    'Host(`{{ env "DOMAIN" }}`)',
    '{{"a":1}}',
  ])('is plain text in %s', async (value) => {
    expect(await swarm.deploy(withValue(value))).toMatchObject({ code: 0 })
    expect(readEnv()).toEqual([`A=${value}`])
  })

  test.each([
    ['w{{.Task.Slot}}', 'w1'],
    ['{{ with .Node }}{{ .Hostname }}{{ end }}', 'h1'],
    ['{{index .Service.Labels "com.docker.stack.namespace"}}', 'shop'],
    ['{{"{{"}}.Name}}', '{{.Name}}'],
    ['{{`{{.Name}}`}}', '{{.Name}}'],
    ['{{ printf "%s" "{{.Name}}" }}', '{{.Name}}'],
  ])('stays a template in %s', async (value, expanded) => {
    await swarm.deploy(withValue(value))

    expect(readEnv()).toEqual([`A=${expanded}`])
  })

  test('that misspells a field of Swarm is refused with the escape', async () => {
    expect(await listFaults(withValue('{{.Task.Slott}}'))).toEqual([
      expect.stringContaining('write {{"{{"}} for each {{'),
    ])
  })

  test('that is stored arrives as it is, and an export deploys the same', async () => {
    await swarm.cli.run('stack', 'env', 'update', 'shop', 'TPL={{.Name}}')
    await swarm.deploy('services:\n  app: { image: app, env_file: .env }')
    const exported = await swarm.cli.run('stack', 'export', 'shop')

    expect(readEnv()).toEqual(['TPL={{.Name}}'])
    expect((await swarm.deploy(exported.out)).out).toContain('nothing has changed')
  })
})

describe('host-gateway', () => {
  const FILE =
    'services:\n  app: { image: app, extra_hosts: ["host.docker.internal:host-gateway"] }'

  test('is left for the node to fill in, and is exported', async () => {
    await swarm.deploy(FILE)

    expect(swarm.getService('app').spec?.task?.container?.hosts).toEqual([
      'host-gateway host.docker.internal',
    ])
    expect((await swarm.cli.run('stack', 'export', 'shop')).out).toContain('=host-gateway')
  })
})

test("Docker's socket gets one note, which names a few of many services", async () => {
  const services = [...'abcdefghij'].map(
    (name) => `  ${name}: { image: a, volumes: ["/var/run/docker.sock:/tmp/docker.sock:ro"] }`,
  )
  const { err } = await swarm.deploy(`services:\n${services.join('\n')}\n  k: { image: a }`)

  expect(err).toMatch(/^note: a, b, c, d, e, f, g and 3 more: Docker's socket .*root access.*\n$/)
})

test('a short hostname and the alias of a link are names of their service', async () => {
  await swarm.deploy(`services:
  app: { image: a, hostname: shop.example.com, links: ["db:mysql"], runtime: runc }
  runner: { image: a, hostname: run1 }
  copy: { image: a, hostname: db }
  db: { image: a }`)
  const aliasesOf = (key: string): unknown => swarm.getService(key).spec?.task?.networks[0]?.aliases

  expect(['app', 'runner', 'copy', 'db'].map(aliasesOf)).toEqual([
    ['app'],
    ['runner', 'run1'],
    ['copy'],
    ['db', 'mysql'],
  ])
  const exported = await swarm.cli.run('stack', 'export', 'shop')
  expect((await swarm.deploy(exported.out)).out).toContain('nothing has changed')
})

describe("a service that mounts a database's volume", () => {
  const ONCE = 'restart: on-failure, entrypoint: sh -xc "chown -R 1001 /data/db"'

  /** Returns the services that get a node, and the deployment's warnings. */
  async function deployBeside(image: string, target: string, helper: string) {
    const mount = `image: ${image}, volumes: ["rows:${target}"]`
    const { code, err } = await swarm.deploy(`services:
  a-owner: { ${mount}, ${helper} }
  b-init: { ${mount}, ${helper.replace('chown -R 1001 /data/db', 'mongosh mongodb://db')} }
  db: { ${mount}, restart: always, entrypoint: [sh, -ec, "exec mongod --replSet rs"] }
volumes: { rows: {} }`)
    expect(code).toBe(0)
    return { nodeIds: swarm.listNodeIds('a-owner', 'b-init', 'db').filter(Boolean), err }
  }

  test('runs beside MongoDB if it is a one-shot script', async () => {
    const { nodeIds, err } = await deployBeside('mongo', '/data/db', ONCE)

    expect([nodeIds.length, new Set(nodeIds).size]).toEqual([3, 1])
    expect(err).not.toContain('waits while')
  })

  test.each([
    ['starts a server', 'mongo', '/data/db', 'restart: "no", entrypoint: sh -c "mongod --repair"'],
    ["runs the image's entry point", 'mongo', '/data/db', 'restart: "no", command: sh -c true'],
    ['never ends', 'mongo', '/data/db', ONCE.replace('on-failure', 'always')],
    ['is beside a database without a lock', 'postgres', '/var/lib/postgresql/data', ONCE],
  ])('waits for its turn if it %s', async (_, image, target, helper) => {
    const { nodeIds, err } = await deployBeside(image, target, helper)

    expect(nodeIds).toHaveLength(1)
    expect(err).toContain('waits while')
  })
})

test.each([
  ['{ ipv4_address: 10.9.0.9 }', true],
  ['{}', false],
])("a service on the host's network is told about an address in %s: %s", async (joined, isTold) => {
  const { code, err } = await swarm.deploy(`services:
  guard: { image: x, network_mode: host }
  cache: { image: x, networks: { inner: ${joined} } }
networks: { inner: { ipam: { config: [{ subnet: 10.9.0.0/24 }] } } }`)

  expect([code, err.includes('guard: network_mode host cannot reach')]).toEqual([0, isTold])
})
