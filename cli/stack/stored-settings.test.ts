/** Tests the routes that a stack remembers and the variables that it stores, through the commands. */
import { rmSync, writeFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { listSettingsEvents } from '../../api/events/settings-events.ts'
import { isRouteLabel } from '../../lib/docker/route-labels.ts'
import { newFacts } from '../../manager/problems/facts.ts'
import { findProblems } from '../../manager/problems/sources.ts'
import type { StackSettings } from '../../proto/gen/stack-settings.ts'
import { network } from '../../test/build.ts'
import { runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const withWeb = (keys: string, image = 'web:1'): string =>
  `services:\n  web:\n    image: ${image}\n    ${keys}\n`
const PORTS = 'ports: ["8080:3000"]'
const ROUTE = ['--route', 'web=shop.test']
let swarm: StackSwarm

beforeEach(async () => {
  swarm = await StackSwarm.start()
  const object = network({ id: 'ingress', spec: { ingress: true } })
  swarm.cli.backend.commit([{ kind: 'create', table: 'networks', object }])
})
afterEach(() => swarm.close())

const run = (line: string) => swarm.cli.run('stack', ...line.split(' '))
const getWeb = () => swarm.getService('web').spec
const getEnv = () => getWeb()?.task?.container?.env
const listRoutes = (key = 'web') =>
  [...(swarm.getService(key).spec?.annotations?.labels ?? [])]
    .filter(([name]) => isRouteLabel(name))
    .map(([, text]) => text)

describe('a remembered route', () => {
  test.each([
    [PORTS, 'shop.test', 'shop.test:3000', [8080]],
    [PORTS, 'shop.test/api:9,strip', 'shop.test/api:9,strip', [8080]],
    [
      PORTS,
      'shop.test/a,"response-header=A: b, c"',
      'shop.test/a:3000,"response-header=A: b, c"',
      [8080],
    ],
    ['ports: ["80:3000", "443:3443", "9000:9000"]', 'shop.test', 'shop.test:3000', [9000]],
    ['ports: ["8080:80", "9000:9000"]', 'shop.test', 'shop.test:80', [8080, 9000]],
    ['expose: [4000]', 'shop.test', 'shop.test:4000', []],
    ['init: true', 'shop.test', 'shop.test', []],
    [`x-tsswarm: { routes: ["shop.test:1"] }`, 'Shop.test:2', 'Shop.test:2', []],
  ])('with %s and %s becomes %s', async (keys, given, route, published) => {
    const { err } = await swarm.deploy(withWeb(keys), '--route', `web=${given}`)

    expect(err).toContain('stack shop remembers the route shop.test')
    expect(listRoutes()).toEqual([route])
    expect(getWeb()?.endpoint?.ports.map((port) => port.publishedPort) ?? []).toEqual(published)
    expect((await swarm.deploy()).out).toContain('nothing has changed')
  })

  test.each([
    [PORTS, 'wbe=shop.test', 'has no service wbe: choose one of web'],
    ['build: missing', 'wbe=shop.test', 'has no service wbe'],
    [PORTS, 'shop.test', 'needs SERVICE=ROUTE'],
    [PORTS, 'web=https://shop.test', 'without http://'],
    [PORTS, 'web=shop.test,nonsense', 'nonsense'],
    ['ports: ["1:1", "2:2"]', 'web=shop.test', 'has the ports 1, 2: write web=shop.test:PORT'],
  ])('with %s and %s is refused', async (keys, route, message) => {
    const { code, err } = await swarm.deploy(withWeb(keys), '--route', route)

    expect([code > 0, err]).toEqual([true, expect.stringContaining(message)])
    expect([swarm.view().services.size, swarm.view().stackSettings.size]).toEqual([0, 0])
  })

  test('needs a port if the running tasks expose none', async () => {
    await swarm.deploy(withWeb('init: true'))

    expect((await swarm.deploy(undefined, ...ROUTE)).err).toContain('write shop.test:PORT')
  })

  test('survives deployments and rollbacks, and stays away once it is removed', async () => {
    await swarm.deploy(withWeb('ports: ["80:3000"]'))
    await swarm.deploy(withWeb('ports: ["80:4000"]', 'web:2'), ...ROUTE)
    await swarm.deploy(withWeb('ports: ["80:5000"]', 'web:3'))
    expect(listRoutes()).toEqual(['shop.test:5000'])

    await run('rollback -d --revision 1 shop')
    expect(listRoutes()).toEqual(['shop.test:3000'])

    await swarm.deploy(undefined, '--route-rm', 'shop.test')
    expect([listRoutes(), getWeb()?.endpoint?.ports]).toMatchObject([[], [{ publishedPort: 80 }]])
    await run('rollback -d --revision 2 shop')
    expect([getWeb()?.task?.container?.image, listRoutes()]).toEqual(['web:2', []])
    expect(swarm.view().stackSettings.size).toBe(0)
  })

  test('is shown by a plan, which stores nothing', async () => {
    const { code, err } = await swarm.deploy(withWeb(PORTS), '--plan', ...ROUTE)

    expect([code, swarm.view().stackSettings.size]).toEqual([2, 0])
    expect(err).toContain('the route shop.test to port 3000 of web')
  })

  test('changes at once without a revision, and can move to a service of another file', async () => {
    await swarm.deploy(`${withWeb('ports: ["80:3000"]')}  api: { image: api }\n`, ...ROUTE)

    await run('follow --route web=www.test shop')
    expect(listRoutes()).toEqual(['shop.test:3000', 'www.test:3000'])
    expect((await swarm.deploy(undefined, '--plan')).out).toBe('stack shop: no changes\n')
    expect((await run('history -q shop')).out).toBe('1\n')
    expect((await run('follow --route wbe=a.test shop')).err).toContain('choose one of api, web')

    await swarm.deploy(withWeb('ports: ["80:3000"]'), '--route', 'api=www.test:1')
    expect([listRoutes(), listRoutes('api')]).toEqual([['shop.test:3000'], ['www.test:1']])
  })

  test('is left out of an export, and cannot be removed from the service alone', async () => {
    await swarm.deploy(withWeb('ports: ["80:3000"]'), ...ROUTE)

    const { out, err } = await run('export shop')
    const update = await swarm.cli.run('service', 'update', '--route-rm', 'shop.test', 'shop_web')

    expect(out).not.toContain('shop.test')
    expect(err).toBe('note: the file lacks the route web=shop.test, which the stack remembers\n')
    expect(update.err).toContain("the service's stack remembers the route shop.test")
  })

  test('waits for the first deployment, which must have its service', async () => {
    await run('follow -d --repository https://git.example.com/a.git --route wbe=shop.test shop')
    expect((await swarm.deploy(withWeb(PORTS))).err).toContain('has no service wbe')

    await run('follow --route web=shop.test shop')
    await swarm.deploy()
    expect(listRoutes()).toEqual(['shop.test:3000'])
  })
})

describe('stored variables', () => {
  const FILE = withWeb('env_file: [.env, db/prod.env]\n    environment: { URL: "db://$PASSWORD" }')
  const SIMPLE = withWeb('environment: { A: $A }')

  test('stand in for the files that a fresh checkout lacks', async () => {
    swarm.write({ '.env': 'PASSWORD=hunter2\n', 'db/prod.env': 'B=1' })
    await swarm.deploy(FILE)
    await run(`env update --from ${swarm.pathOf('.env')} shop`)
    rmSync(swarm.pathOf('.env'))
    rmSync(swarm.pathOf('db/prod.env'))
    expect((await swarm.deploy()).err).toContain('prod.env: create it, or store its variables')
    await run('env update --file ./db/prod.env shop B=1')

    expect((await swarm.deploy()).out).toContain('nothing has changed')
    expect(getEnv()).toEqual(['B=1', 'PASSWORD=hunter2', 'URL=db://hunter2'])
    expect((await run('env ls shop')).out).toMatch(/PASSWORD +\.env\nB +db\/prod\.env\n$/)
  })

  test('lose to the shell and win against local files, also without a name on the command line', async () => {
    const file = `name: shop\n${withWeb('env_file: .env\n    command: [$A, $B, $C]')}`
    swarm.write({ '.env': 'A=local\nB=local\nC=local', 'compose.yaml': file })
    await run('env update shop A=stored B=stored')
    const args = [
      'stack',
      'deploy',
      '-d',
      '--resolve-image',
      'never',
      '-f',
      swarm.pathOf('compose.yaml'),
    ]

    const { err } = await runCli(swarm.cli.host, args, { env: { A: 'shell' } })

    expect(getWeb()?.task?.container?.args).toEqual(['shell', 'stored', 'local'])
    expect(getEnv()).toEqual(['A=stored', 'B=stored', 'C=local'])
    expect(err).toContain('the environment overrides stored variables: A\n')
    expect(err).toContain('stored variables override those of an env file: A, B\n')
  })

  test.each([
    [withWeb('env_file: [db.env, .env]'), 'a later env file overrides stored variables: A'],
    [
      `${withWeb('secrets: [a]')}secrets: { a: { file: db.env } }`,
      'db.env as it is, without its stored variables',
    ],
    [withWeb('volumes: ["./db.env:/db.env:ro"]'), 'db.env as it is, without its stored variables'],
  ])('have a note where a local file takes their place: %#', async (file, note) => {
    swarm.write({ '.env': 'A=local', 'db.env': 'A=local' })
    await run('env update --file db.env shop A=stored')

    expect((await swarm.deploy(file)).err).toContain(note)
  })

  test.each([
    ['a byte-order mark', Buffer.from('\uFEFFA=ü\r\n'), 'A=ü'],
    ['UTF-16', Buffer.from('\uFEFF# a\r\nexport A="ü"\r\n', 'utf16le'), 'A=ü'],
    ['a reference', Buffer.from("B='$x'\nA=1$B"), 'A=1$x'],
  ])('can come from a file with %s', async (_, bytes, variable) => {
    writeFileSync(swarm.pathOf('saved'), bytes)
    await run(`env update --from ${swarm.pathOf('saved')} shop`)
    await swarm.deploy(SIMPLE)

    expect(getEnv()).toEqual([variable])
  })

  test.each([
    [Buffer.from('A=\xe4', 'latin1'), 'invalid UTF-8 in line 1'],
    [Buffer.from('A=1', 'utf16le'), 'NUL character in line 1'],
    [Buffer.from('A=1\nB=pa$hunter2'), 'line 2: the value refers to a variable that is not set'],
    [Buffer.from('# nothing'), 'has no variables'],
    [Buffer.from(`A=${'x'.repeat(66_000)}`), 'at most 500 variables with 64 KiB'],
  ])('refuse file %#', async (bytes, message) => {
    writeFileSync(swarm.pathOf('saved'), bytes)

    const { err } = await run(`env update --from ${swarm.pathOf('saved')} shop`)

    expect(err).toContain(message)
    expect([err.includes('hunter2'), swarm.view().stackSettings.size]).toEqual([false, 0])
  })

  test('can come literally from standard input, and from the shell', async () => {
    const args = 'stack env update --raw --from - --replace shop B'.split(' ')
    await run('env update shop C=old')
    await runCli(swarm.cli.host, args, { stdin: 'A="$x"', env: { B: 'shell' } })
    await swarm.deploy(withWeb('env_file: .env'))

    expect(getEnv()).toEqual(['A="$x"', 'B=shell'])
  })

  test('have ten revisions, to which one can go back', async () => {
    for (let at = 1; at <= 11; at++) await run(`env update shop A=value${at}`)
    await run('env update shop A=value11')
    await run('env rm shop A')
    expect((await run('env update --expect 11 shop B=1')).err).toContain('revision 12, not 11')
    expect((await run('env rollback --revision 2 shop')).err).toContain('no revision 2')
    await run('env rollback shop')
    await swarm.deploy(SIMPLE)

    const { out } = await run('env history --format {{.Revision}}|{{.Deployed}}|{{.Changes}} shop')

    expect(getEnv()).toEqual(['A=value11'])
    expect(out).toMatch(
      /^13\|yes\|rollback to 11; added A\n12\|\|removed A\n(.*\n){7}4\|\|changed A\n$/,
    )
  })

  test('are hidden in a plan', async () => {
    await run('env update shop A=first-word')
    await swarm.deploy(withWeb('command: [-p, $A]'))
    await run('env update shop A=second-word')

    const { code, out } = await swarm.deploy(undefined, '--plan')

    expect([code, out]).toEqual([2, expect.stringContaining('Args')])
    expect(out).not.toContain('-word')
  })

  test('are deployed with the stored file, unless that lacks a value', async () => {
    swarm.write({ '.env': 'A=1\nB=2' })
    await swarm.deploy(withWeb('environment: [A, B]'))
    await run('env update shop A=1')
    expect(await run('env deploy -d shop')).toMatchObject({
      code: 1,
      err: expect.stringContaining('it would change shop_web'),
    })

    await run('env update shop B=2')
    await run('env update shop A=3')
    expect((await run('env ls shop')).err).toContain('revision 3 of the variables is not deployed')
    expect((await run('env deploy -d shop')).out).toContain('shop_web: updated')
    expect(getEnv()).toEqual(['A=3', 'B=2'])
  })

  test('are a warning in doctor while the running stack lacks them', async () => {
    const findWarnings = () => findProblems(newFacts(swarm.view(), 0)).map(({ title }) => title)
    const warning = 'the stored variables of stack shop are not deployed'
    await run('env update shop A=1')
    expect(findWarnings()).not.toContain(warning)
    await swarm.deploy(SIMPLE)

    await run('env update shop A=2')
    expect(findWarnings()).toContain(warning)

    await swarm.deploy()
    expect(findWarnings()).not.toContain(warning)
  })

  test('and routes have an event for each change, without a value', async () => {
    const states: (StackSettings | undefined)[] = []
    const note = () => states.push([...swarm.view().stackSettings.list()][0])
    for (const act of [
      () => run('env update shop A=1'),
      () => swarm.deploy(SIMPLE, ...ROUTE),
      () => run('env rm --all --yes shop'),
    ])
      await act().then(note)

    const events = states.flatMap((each, at) => listSettingsEvents(states[at - 1], each))

    expect(events.map(({ action, attributes }) => [action, attributes])).toEqual([
      ['variables', { name: 'shop', revision: '1' }],
      ['routes', { name: 'shop' }],
      ['variables', { name: 'shop', revision: '0' }],
    ])
  })

  test('outlive their stack, which forgets its routes', async () => {
    await run('env update shop A=1')
    await swarm.deploy(withWeb(`${PORTS}\n    environment: [A]`), ...ROUTE)

    expect((await run('rm shop')).err).toMatch(/forgets the route shop\.test.*env rm --all shop/s)
    await swarm.deploy()
    expect([getEnv(), listRoutes()]).toEqual([['A=1'], []])

    await run('env rm --all --yes shop')
    expect(swarm.view().stackSettings.size).toBe(0)
  })
})
