/**
 * Tests the stack commands against the production API and request handlers, but without containers.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { at, type Json, listAt, textAt } from '../../lib/json/json.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { network } from '../../test/build.ts'
import { type CliResult, CliSwarm } from '../../test/cli-world.ts'

const FILE = `services:
  web:
    image: nginx
    configs: [page]
    environment: { V: "\${V:-1}" }
  db: { image: postgres, secrets: [key] }
configs: { page: { file: ./page.txt } }
secrets: { key: { file: ./key.txt, name: key } }
`
const SPEC = 'Spec'

describe('stack', () => {
  let folder = ''
  let swarm: CliSwarm

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'stack-deploy-'))
    write({ 'compose.yaml': FILE, 'page.txt': 'one', 'key.txt': 'secret' })
    const ingress = network({
      id: 'ingress',
      spec: { annotations: { name: 'ingress' }, ingress: true },
    })
    swarm = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, networks: [ingress] }))
  })

  afterEach(async () => {
    await swarm.close()
    rmSync(folder, { recursive: true })
  })

  function write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  }

  function deploy(...more: readonly string[]): Promise<CliResult> {
    const file = ['-f', join(folder, 'compose.yaml')]
    return swarm.run('stack', 'deploy', '--resolve-image', 'never', ...file, ...more, 'shop')
  }

  async function find(path: string): Promise<Json> {
    const [kind = '', name = ''] = path.split('/')
    return listAt(await swarm.json(kind, 'inspect', name))[0]
  }

  test('deploy creates all objects, and changes nothing the second time', async () => {
    const first = await deploy()
    const before = swarm.backend.store.view().index
    const again = await deploy()

    expect(first).toMatchObject({ code: 0, err: '' })
    expect(first.out).toContain('network shop_default: created\n')
    expect(first.out).toContain('config shop_page: created\n')
    expect(first.out).toContain('service shop_web: created\n')
    expect(first.out).toContain('stack shop: revision 1\n')
    expect(again.out).toContain('stack shop: nothing has changed, revision 1\n')
    expect(swarm.backend.store.view().index).toBe(before)
    expect((await swarm.run('stack', 'ls')).out).toMatch(/^NAME +SERVICES +REVISION\nshop +2 +1\n$/)
    expect((await swarm.run('stack', 'services', 'shop')).out).toMatch(/shop_db[\s\S]*shop_web/)
    expect((await swarm.run('stack', 'ps', 'shop')).out).toMatch(/shop_db\.1[\s\S]*shop_web\.1/)
  })

  test('ps applies a label filter in addition to the name of the stack', async () => {
    await deploy()

    expect((await swarm.run('stack', 'ps', '--filter', 'label=missing', 'shop')).out).toBe('')
  })

  test('deploy replaces changed configs, and rollback restores them', async () => {
    await deploy()
    const old = await find('service/shop_web')
    write({ 'page.txt': 'two' })
    const changed = await deploy()
    const updated = await find('service/shop_web')
    const back = await swarm.run('stack', 'rollback', 'shop')
    const restored = await find('service/shop_web')

    const idOf = (found: Json, spec = SPEC): string =>
      textAt(listAt(found, spec, 'TaskTemplate', 'ContainerSpec', 'Configs')[0], 'ConfigID')
    expect(changed.out).toContain('config shop_page: updated\nservice shop_web: updated\n')
    expect(idOf(updated)).not.toBe(idOf(old))
    expect(idOf(updated, 'PreviousSpec')).toBe(idOf(old))
    expect(back.out).toContain('stack shop: revision 3\n')
    expect(at(restored, SPEC)).toEqual(at(old, SPEC))
  })

  test('a refused object leaves everything as it was', async () => {
    await deploy()
    const { index } = swarm.backend.store.view()
    const invalid = FILE.replace('image: postgres', 'image: "Not/Valid"')
    write({ 'compose.yaml': invalid, 'page.txt': 'new' })
    const { code, err } = await deploy()

    expect([code, swarm.backend.store.view().index]).toEqual([1, index])
    expect(err).toContain('compose.yaml:6: services.db: invalid reference format')
  })

  test('an invalid timeout is refused before anything changes', async () => {
    const { code, err } = await deploy('--timeout', 'soon')

    expect([code, err]).toEqual([125, expect.stringContaining('timeout')])
    expect([...swarm.backend.store.view().services.list()]).toEqual([])
  })

  test('plan returns 2 if something would change, and changes nothing', async () => {
    await deploy()
    const { index } = swarm.backend.store.view()
    const unchanged = await deploy('--plan')
    write({ 'page.txt': 'two', 'key.txt': 'hunter2', '.env': 'V=hunter2' })
    const changed = await deploy('--plan')

    expect([unchanged.code, changed.code]).toEqual([0, 2])
    expect(changed.out).toContain('Env: nothing -> "V=…"')
    expect(changed.out).not.toMatch(/hunter2|aHVudGVyMg/)
    expect(swarm.backend.store.view().index).toBe(index)
  })

  test('--prune removes other services, and --expect refuses another revision', async () => {
    await deploy()
    write({ 'compose.yaml': 'services: { web: { image: nginx } }' })
    const kept = await deploy()
    const late = await deploy('--expect', '1')
    const pruned = await deploy('--prune', '--expect', '2')

    expect(kept.out).not.toContain('removed')
    expect([late.code, late.err]).toEqual([1, expect.stringContaining('has revision 2, not 1')])
    expect(pruned.out).toContain('service shop_db: removed\nstack shop: revision 3\n')
  })

  test('deploy and ps say what a service waits for', async () => {
    const far = 'deploy: { placement: { constraints: [node.labels.none==x] } }'
    write({
      'compose.yaml': `services:\n  db: { image: x, ${far} }\n  web: { image: x, depends_on: [db] }\n`,
    })
    const { code, out, err } = await deploy()
    const ps = await swarm.run('stack', 'ps', '--no-trunc', 'shop')

    expect(code).toBe(1)
    expect(out).toContain('shop_web: waits for shop_db to start\n')
    expect(err).toContain('shop_web was not started, because it waits for shop_db')
    expect(ps.out).toMatch(/shop_web\.1 .*"waits for shop_db to start"/)
    expect((await swarm.run('service', 'ps', 'shop_web')).err).toBe(
      'shop_web waits for shop_db to start\n',
    )
  })

  test('rm removes everything of the stack, and only that', async () => {
    await deploy()
    const removed = await swarm.run('stack', 'rm', 'shop')
    const again = await swarm.run('stack', 'rm', 'shop')
    const view = swarm.backend.store.view()

    expect(removed.out).toContain('network shop_default: removed\n')
    expect([...view.services.list(), ...view.secrets.list()]).toEqual([])
    expect(listRevisions(view, 'shop')).toEqual([])
    expect([...view.networks.list()].map(({ id }) => id)).toEqual(['ingress'])
    expect([again.code, again.err]).toEqual([
      1,
      expect.stringContaining('nothing found in stack: shop'),
    ])
  })

  test('a stack created by docker can be listed and removed', async () => {
    const label = ['--label', 'com.docker.stack.namespace=old']
    await swarm.run('service', 'create', '--detach', ...label, '--name', 'old_web', 'nginx')

    expect((await swarm.run('stack', 'ls')).out).toMatch(/old +1 *\n$/)
    expect((await swarm.run('stack', 'rm', 'old')).out).toBe('service old_web: removed\n')
  })

  test('revisions are deleted with the last service, as after docker stack rm', async () => {
    await deploy()
    await swarm.run('service', 'rm', 'shop_web', 'shop_db')

    expect(listRevisions(swarm.backend.store.view(), 'shop')).toEqual([])
  })

  test('--atomic restores all services if one fails, and removes a new stack', async () => {
    const far = 'deploy: { placement: { constraints: [node.labels.none==x] } }'
    const write2 = (image: string, options: string): void =>
      write({
        'compose.yaml': `services: { db: { image: "${image}" }, web: { image: x${options} } }`,
      })
    write2('one', `, ${far}`)
    const fresh = await deploy('--atomic')
    expect([fresh.code, fresh.err]).toEqual([
      1,
      expect.stringContaining('new stack shop is being removed'),
    ])
    expect([...swarm.backend.store.view().services.list()]).toEqual([])

    write2('one', '')
    expect((await deploy('--atomic')).code).toBe(0)
    write2('two', `, ${far}`)
    const failed = await deploy('--atomic')

    expect(failed.code).toBe(1)
    expect(failed.err).toMatch(
      /shop_web could not be updated: no suitable node.*\nrevision 2 was restored/,
    )
    const image = ['Spec', 'TaskTemplate', 'ContainerSpec', 'Image']
    expect(textAt(await find('service/shop_db'), ...image)).toBe('one')
    expect((await deploy('--atomic', '--no-rollback')).code).toBe(125)
  })

  test('plans name the nodes of new tasks, or the reason why they would wait', async () => {
    const far = 'deploy: { placement: { constraints: [node.labels.none==x] } }'
    write({
      'compose.yaml': `services: { web: { image: x, scale: 3 }, far: { image: x, ${far} } }`,
    })
    const { index } = swarm.backend.store.view()
    const { out } = await deploy('--plan')
    const created = await swarm.run('service', 'create', '--plan', '--name', 'one', 'x')
    expect(swarm.backend.store.view().index).toBe(index)
    await swarm.run('service', 'create', '--name', 'one', 'x')
    const options = ['--env-add', 'A=secret', '--args', '--password=hidden']
    const updated = await swarm.run('service', 'update', '--plan', ...options, 'one')

    expect(out).toMatch(
      /service shop_web\n {4}new tasks on (?:alpha \(2\), beta|alpha, beta \(2\))\n/,
    )
    expect(out).toMatch(/service shop_far\n {4}1 task would wait: no suitable node/)
    expect([created.code, created.out]).toEqual([2, expect.stringMatching(/new tasks on \w+\n$/)])
    expect([updated.code, updated.out]).toEqual([2, expect.stringContaining('restarts 1 task')])
    expect(updated.out).toContain('"A=…"')
    expect(updated.out).toContain('"--password=…"')
    expect((await swarm.run('service', 'update', '--plan', 'one')).out).toBe(
      'service one: no changes\n',
    )
  })

  test('plan names services that other clients have changed', async () => {
    await deploy()
    await swarm.run('service', 'scale', '--detach', 'shop_web=2')
    const { out } = await deploy('--plan')

    expect(out).toMatch(/^! since revision 1, shop_web changed outside of tsswarm stack/)
    expect(out).toContain('stack shop: no changes')
  })
})
