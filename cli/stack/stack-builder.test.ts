/** Tests which builds a token for one stack may ask for, and how `stack deploy` uses them. */
import { buffer } from 'node:stream/consumers'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { BuildRequest } from '../../engine/builds/local-builds.ts'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { ApiClient } from '../../test/api-client.ts'
import { type CliResult, runCli } from '../../test/cli-world.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const OWN = 'docker.io/library/tsswarm.'

let swarm: StackSwarm
let requests: (BuildRequest & { readonly archive: string })[]

beforeEach(async () => {
  const files = { 'base/Dockerfile': 'FROM x', 'web/Dockerfile': 'FROM common' }
  swarm = await StackSwarm.start({ files })
  requests = []
  const { backend } = swarm.cli
  backend.build = async (request) => {
    const { context, names } = request
    const isSent = context !== undefined && Symbol.asyncIterator in context
    requests.push({ ...request, archive: isSent ? String(await buffer(context)) : '' })
    const digest = `sha256:${String(requests.length).repeat(64)}`
    const found = { mediaType: '', digest, sizeBytes: 1, platforms: [] }
    for (const name of names)
      backend.images.registry.set(
        formatFamiliar(parseReference(name)).replace(':latest', ''),
        found,
      )
    return digest
  }
})

afterEach(() => swarm.close())

async function createToken(flags: string): Promise<string> {
  return (await swarm.cli.run('token', 'create', 'anna', ...flags.split(' '))).out.trim()
}

function deploy(TSSWARM_TOKEN: string, services: string): Promise<CliResult> {
  swarm.write({ 'compose.yaml': `services: { ${services} }` })
  const flags = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]
  return runCli(swarm.cli.host, ['stack', 'deploy', ...flags, 'shop'], { env: { TSSWARM_TOKEN } })
}

test("a token's build gets the stack's names and the quota, and is not pushed", async () => {
  const token = await createToken('--role deploy --stack shop --max-cpu 1.5 --max-memory 1g')
  const limits = 'deploy: { resources: { limits: { cpus: "1", memory: 9m } } }'
  const web = `web: { image: reg.test/web:2, build: { context: base, tags: [nginx] }, ${limits} }`

  expect(await deploy(token, web)).toMatchObject({
    code: 0,
    err: expect.stringContaining('reg.test/web:2 is not pushed'),
  })
  expect(requests).toMatchObject([
    {
      names: [`${OWN}reg.test.web:tsswarm-stack.shop.2`, `${OWN}nginx:tsswarm-stack.shop`],
      removal: 'always',
      hostConfig: { CpuQuota: 150_000, Memory: 2 ** 30, MemorySwap: 2 ** 30, PidsLimit: 4_096 },
      confinement: { stack: 'shop', hasHostNetwork: false },
    },
  ])
  expect(swarm.getService('web').spec?.task?.container?.image).toMatch(/^tsswarm\.reg.*@sha256:1/)
  expect(swarm.cli.backend.images.pushes).toEqual([])
})

test("a colleague keeps an administrator's images, except for those that a build starts from", async () => {
  const token = await createToken('--role deploy --stack shop')
  const file = 'base: { build: base, image: common }, web: { build: web }'
  const listBuilt = async (who: string): Promise<readonly string[]> => {
    const { length } = requests
    expect((await deploy(who, file)).code).toBe(0)
    return requests.slice(length).flatMap(({ names }) => names)
  }
  await listBuilt('')

  expect(await listBuilt(token)).toEqual([`${OWN}common:tsswarm-stack.shop`])
  swarm.write({ 'web/new': '' })
  expect(await listBuilt(token)).toEqual([`${OWN}shop-web:tsswarm-stack.shop`])
  expect(requests.at(-1)?.archive).toContain('FROM tsswarm.common:tsswarm-stack.shop')
  expect(await listBuilt(token)).toEqual([])
  expect(await listBuilt('')).toHaveLength(2)
})

test('a token that may not read the stack is asked before a removal, and cannot deploy a folder', async () => {
  await deploy('', 'web: { image: x }')
  await swarm.cli.run('role', 'create', 'blind', '--allow=stack:update,delete', '--allow=service:*')
  const env = { TSSWARM_TOKEN: await createToken('--role blind --stack shop') }

  const { out, err } = await runCli(swarm.cli.host, ['stack', 'rm', 'shop'], {
    env,
    answer: 'n\n',
    columns: 80,
    terminal: Object.create(null),
  })
  const withData = await deploy(env.TSSWARM_TOKEN, 'web: { image: x, volumes: [./base:/data] }')

  expect(out + err).toContain('This will stop and remove shop')
  expect([withData.err, swarm.view().configs.size]).toEqual([
    expect.stringMatching(/stack:read/),
    0,
  ])
})

test.each([
  ['--role deploy --stack shop-pr-*', 'shop-pr-1', 'networkmode=none', 200],
  ['--role deploy --stack shop --grant host-network', 'shop', 'networkmode=host', 200],
  ['--role deploy --stack shop', 'shop-pr-1', '', 403],
  ['--role deploy --label team=a', 'shop', '', 403],
  ['--role view --stack shop', 'shop', '', 403],
  ['--role deploy --stack shop', 'shop', 'networkmode=host', 403],
  ['--role deploy --stack shop', 'shop', 'networkmode=container:db', 400],
  ['--role deploy --stack shop', 'shop', 'remote=http://files.invalid/a.tar', 400],
  ['--role deploy --stack shop', 'shop', 'version=2&session=other', 400],
  ['--role deploy --stack shop', 'shop', 'securityopt=seccomp=unconfined', 400],
  ['--role deploy --stack shop', 'shop', 'cgroupparent=/', 400],
  ['--role deploy --stack shop*', 'shop.a', '', 400],
])(
  'a token with "%s" that builds for %s with "%s" gets %d',
  async (flags, stack, query, status) => {
    const authorization = `Bearer ${await createToken(flags)}`
    const headers = { authorization, 'content-type': 'application/x-tar' }
    const call = `POST /tsswarm/v1/stacks/${stack}/build?t=a&${query}`

    const reply = await new ApiClient(swarm.cli.backend).askUnchecked(
      call,
      Buffer.from('x'),
      headers,
    )

    expect([reply.status, requests.length], reply.text).toEqual([status, status === 200 ? 1 : 0])
  },
)
