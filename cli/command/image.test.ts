/**
 * Tests `tsswarm image` with a simulated manager and two nodes: the requests that the command
 * sends, and its output.
 */
import { expect, test } from 'vitest'
import { type Asked, ScriptedDaemon, type Told } from '../../test/cli-world.ts'

const ID = `sha256:${'ab'.repeat(32)}`
const OTHER = `sha256:${'cd'.repeat(32)}`
const NODES = ['h1', 'h2'].map((name) => ({
  ID: `id-${name}`,
  Status: { State: 'ready' },
  Description: { Hostname: name },
}))

function newImage(id: string, ...tags: readonly string[]) {
  return { Id: id, RepoTags: tags, RepoDigests: [], Created: 1_699_990_000, Size: 5_000_000 }
}

/** The mock API's responses. Both nodes have the image `web:1`, and only node `h2` has `shop:7`. */
function answer({ call, headers }: Asked): Told {
  if (call === 'GET /nodes') return { body: NODES }
  const isSecond = headers['tsswarm-node'] === 'id-h2'
  if (call.startsWith('GET /images/json')) {
    const images = [newImage(ID, 'web:1'), ...(isSecond ? [newImage(OTHER, 'shop:7')] : [])]
    const wanted = /"reference":\["([^"]+)"\]/.exec(call)?.[1]
    return { body: images.filter(({ RepoTags }) => !wanted || RepoTags.includes(wanted)) }
  }
  if ((call.startsWith('DELETE') || call.startsWith('GET /images/')) && !isSecond)
    return { status: 404, body: { message: 'No such image: shop:7' } }
  if (call.startsWith('DELETE')) return { body: [{ Untagged: 'shop:7' }, { Deleted: OTHER }] }
  if (call.includes('/push')) {
    const lines = [
      { status: 'Preparing', id: 'a', progressDetail: {} },
      { status: 'Pushing', id: 'a', progressDetail: { current: 1, total: 2 } },
      { status: 'Pushed', id: 'a', progressDetail: {} },
      isSecond ? { status: '7: digest: x' } : { error: 'tag does not exist' },
    ]
    return { body: Buffer.from(lines.map((line) => `${JSON.stringify(line)}\r\n`).join('')) }
  }
  return { status: 500, body: { message: call } }
}

test('images of all nodes are listed once, with their nodes', async () => {
  const daemon = await ScriptedDaemon.start(answer)
  const { out } = await daemon.run(['image', 'ls'])
  const one = await daemon.run(['--node', 'h1', 'image', 'ls', '-q'])
  await daemon.close()

  expect(
    out
      .trimEnd()
      .split('\n')
      .map((line) => line.split(/ {2,}/)),
  ).toEqual([
    ['REPOSITORY', 'TAG', 'IMAGE ID', 'CREATED', 'SIZE', 'NODES'],
    ['shop', '7', 'cdcdcdcdcdcd', '3 hours ago', '5MB', 'h2'],
    ['web', '1', 'abababababab', '3 hours ago', '5MB', 'h1, h2'],
  ])
  expect(one.out).toBe('abababababab\n')
  expect(daemon.asked.at(-1)?.headers['tsswarm-node']).toBe('h1')
})

test('an image is removed from all nodes that have it', async () => {
  const daemon = await ScriptedDaemon.start(answer)
  const removed = await daemon.run(['image', 'rm', 'shop:7'])
  const missing = await daemon.run(['--node', 'h1', 'image', 'rm', 'shop:7'])
  await daemon.close()

  expect(removed).toEqual({
    code: 0,
    err: '',
    out: `h2: Untagged: shop:7\nh2: Deleted: ${OTHER}\n`,
  })
  expect(missing).toMatchObject({ code: 1, err: expect.stringContaining('No such image') })
})

test('image copies that nodes fetched for services are listed and removed with the tag', async () => {
  const daemon = await ScriptedDaemon.start((asked) => {
    if (asked.headers['tsswarm-node'] !== 'id-h1') return answer(asked)
    if (asked.call === 'GET /images/json') return { body: [newImage(OTHER)] }
    if (asked.call === `GET /images/${OTHER}/json`) return { body: newImage(OTHER) }
    return asked.call === `DELETE /images/${OTHER}` ? { body: [{ Deleted: OTHER }] } : answer(asked)
  })
  const listed = await daemon.run(['images', '--format', '{{.Tag}} {{.Nodes}}'])
  const removed = await daemon.run(['rmi', 'shop:7'])
  await daemon.close()

  expect(listed.out).toBe('7 h1, h2\n1 h2\n')
  expect(removed).toMatchObject({ code: 0, out: expect.stringContaining(`h1: Deleted: ${OTHER}`) })
})

test('a node that has only a copy without a tag is not asked to push all tags', async () => {
  const daemon = await ScriptedDaemon.start((asked) => {
    if (!asked.call.startsWith('GET /images/json')) return answer(asked)
    const tags = asked.headers['tsswarm-node'] === 'id-h2' ? ['shop:7'] : []
    return { body: [newImage(OTHER, ...tags)] }
  })
  const pushed = await daemon.run(['image', 'push', '--all-tags', 'shop'])
  await daemon.close()

  expect(pushed).toMatchObject({ code: 0, err: '' })
})

test('a node that has the image pushes it', async () => {
  const daemon = await ScriptedDaemon.start(answer)
  const { out } = await daemon.run(['image', 'push', 'shop:7'])
  const failed = await daemon.run(['image', 'push', 'none:1'])
  await daemon.close()

  expect(out).toBe('a: Preparing\na: Pushed\n7: digest: x\n')
  expect(failed).toMatchObject({ code: 1, err: 'tag does not exist\n' })
  const push = daemon.asked.find(({ call }) => call.includes('push'))
  expect(push?.call).toBe('POST /images/shop/push?tag=7')
})

test.each([
  [['--all', '--filter', 'dangling=True'], 'dangling=True cannot be used with --all', 0],
  [['--filter', 'dangling=false'], 'dangling=false cannot be used without --all', 0],
  [['--filter', 'dangling=True'], '{"dangling":["true"]}', 1],
])('prune %j runs only if the filter agrees with --all', async (options, message, requests) => {
  const daemon = await ScriptedDaemon.start(answer)
  const { err } = await daemon.run(['image', 'prune', '--force', ...options])
  await daemon.close()

  expect(err).toContain(message)
  expect(daemon.asked).toHaveLength(requests)
})

test('push warns if another node has a different image under the name', async () => {
  const daemon = await ScriptedDaemon.start((asked) => {
    if (!asked.call.startsWith('GET /images/json')) return answer(asked)
    return { body: [newImage(asked.headers['tsswarm-node'] === 'id-h2' ? OTHER : ID, 'web:1')] }
  })
  const { err } = await daemon.run(['push', 'web:1'])
  await daemon.close()

  expect(err).toContain('web:1 is a different image on h2: this pushes the one on this node')
})
