/** Tests the commands for canaries against the real API, handlers and control loops. */
import { expect, onTestFinished, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { emptyCanaryVerdict } from '../../proto/gen/control.ts'
import { emptyTaskStatus } from '../../proto/gen/objects.ts'
import { runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const fileOf = (image: string, canary = '', more = ''): string => `
services:
  web:
    image: ${image}
    deploy: { replicas: 2 }
    x-tsswarm: { routes: ["shop.test:80"], ${canary && `canary: { ${canary} }`} }
  ${more}`

async function start(): Promise<StackSwarm> {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.cli.run('network', 'create', '--driver', 'overlay', '--ingress', 'ingress')
  expect(await swarm.deploy(fileOf('web:1'))).toMatchObject({ code: 0 })
  return swarm
}

function update({ cli }: StackSwarm, flags: string) {
  return cli.run('service', 'update', '--no-resolve-image', ...flags.split(' '), 'shop_web')
}

function interruptAfter(sleeps: number): (interrupt: () => void) => void {
  let left = sleeps
  return (interrupt) => (--left === 0 ? interrupt() : undefined)
}

function deploy(swarm: StackSwarm, file: string) {
  swarm.write({ 'compose.yaml': file })
  const flags = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  return swarm.cli.run('stack', 'deploy', ...flags, 'shop')
}

async function awaitCanary(swarm: StackSwarm) {
  await expect.poll(() => swarm.getService('web').canary?.isReady, { timeout: 20_000 }).toBe(true)
  return swarm.getService('web').canary
}

async function judge(swarm: StackSwarm, failure: string): Promise<void> {
  const { id, canary } = swarm.getService('web')
  const canaryVerdict = { ...emptyCanaryVerdict, ...canary, id, failure }
  await swarm.cli.backend.write({ kind: 'canaryVerdict', canaryVerdict })
}

test('update returns when a manual canary serves, and promote finishes the release', async () => {
  const swarm = await start()
  const read = async (command: string) => swarm.cli.run('service', ...command.split(' '))

  const updated = await update(swarm, '--canary 10% --image web:2')

  expect(updated.code).toBe(0)
  expect(updated.out).toContain('canary gets 10% of the requests and waits for promotion')
  expect(updated.out).toContain('tsswarm service promote shop_web')
  expect(await read('ps shop_web')).toMatchObject({
    out: expect.stringMatching(/shop_web\.1 \(canary\) +web:2/),
    err: expect.stringContaining('shop_web canary gets 10%'),
  })
  expect((await read('ls')).out).toContain('2/2 (+1 canary)')
  expect((await update(swarm, '--canary 50%')).out).toContain('canary gets 50%')
  expect((await read('inspect --pretty shop_web')).out).toMatch(/Canary:\s+Share:\s+50%/)
  expect((await read('promote shop_web')).out).toContain('converged')
  expect((await read('history shop_web')).out).toMatch(
    /succeeded +promoted by local; canary; image/,
  )
  const events = await swarm.cli.run('events', '--since', '0', '--until', '0s')
  expect(events.out.match(/(?<=canary\.new=)[\w%]+/g)?.slice(-3)).toEqual([
    '10%',
    '50%',
    'promoted',
  ])
})

test.each([
  ['', 0, 'shop_web: converged'],
  ['the canary failed 9 of 10 requests', 1, 'rolled back because the canary failed 9 of 10'],
])('stack deploy waits for the verdict "%s"', async (failure, code, text) => {
  const swarm = await start()
  const canary = 'share: 10%, promote: auto, observe: 90s, requests: 50'

  const deployed = deploy(swarm, fileOf('web:2', canary))
  const running = await awaitCanary(swarm)
  await judge(swarm, failure)

  const result = await deployed
  expect(running?.settings).toMatchObject({ percent: 10, observeMs: 90_000, requests: 50 })
  expect(result.code).toBe(code)
  expect(result.out + result.err).toContain(text)
})

test('stack deploy does not wait for a service that waits for a manual canary', async () => {
  const swarm = await start()
  const worker = 'worker: { image: "worker:1", depends_on: [web] }'

  const { code, out } = await deploy(swarm, fileOf('web:2', 'share: 0%', worker))

  expect(code).toBe(0)
  expect(out).toContain('Tsswarm-Canary: 1')
  expect(out).toContain('tsswarm service rollback shop_web')
  expect(swarm.getService('worker').waitsFor).toEqual(['shop_web'])
})

test('an update does not wait for the verdict on a canary without replicas', async () => {
  const swarm = await start()
  await update(swarm, '--detach --canary 10% --promote auto --image web:2')

  const args = ['service', 'scale', 'shop_web=0']
  const { out } = await runCli(swarm.cli.host, args, { onSleep: interruptAfter(100) })

  expect(out).toContain('tsswarm service promote shop_web')
})

test("the error of an earlier task does not explain a canary's failed requests", async () => {
  const swarm = await start()
  const [task] = swarm.view().tasks.list()
  const status = { ...emptyTaskStatus, state: 'failed', error: 'exit 7' } as const
  const object = { ...defined(task, 'a task'), id: 'ended', desiredState: 'shutdown' } as const
  swarm.cli.backend.commit([{ kind: 'create', table: 'tasks', object: { ...object, status } }])

  const updated = update(swarm, '--canary 10% --promote auto --image web:2')
  await awaitCanary(swarm)
  await judge(swarm, 'the canary failed 9 of 10 requests')

  expect((await updated).err).toMatch(/9 of 10 requests\nrevision 1 was restored\n$/)
})

test.each([
  ['--canary 10 --image web:2', 'invalid share "10"'],
  ['--canary 10 --image web:2 --plan', 'invalid share "10"'],
  ['--promote auto --image web:2', 'needs a share'],
  ['--canary 10% --promote-after 1m --image web:2', 'need the promotion "auto"'],
  ['--canary 10% --rollback', 'may not be combined'],
])('update %s is refused', async (flags, cause) => {
  const swarm = await start()

  expect((await update(swarm, flags)).err).toContain(cause)
  expect(swarm.getService('web').specVersion).toBe(1)
})
