/** Tests that a following writes with the present rights of its owner, and that this is audited. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { silentLog } from '../../lib/log.ts'
import { checkMay } from '../../manager/model/access/access.ts'
import { findOwnerFault, newOwner } from '../../manager/model/following/owner.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { AuditEntry } from '../../rules/api/access.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { writeAsOwner } from './owner-writes.ts'

async function setUp(token: object) {
  const world = await new TokenWorld().deploy()
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'own', Permissions: ['service:*'] })
  await world.createToken({ Name: 'ci', Role: 'own', Stacks: ['shop'], ...token })
  const view = () => world.backend.store.view()
  const [{ id: tokenId } = { id: '' }] = view().tokens.list()
  const owner = newOwner(view(), { tokenId, narrowedTo: '' })
  const entries: AuditEntry[] = []
  const audit = { append: (entry: AuditEntry) => entries.push(entry) }
  const write = ({ body }: WriteRequest) => world.backend.write(defined(body, 'it has a body'))
  const remove = (object: string) => {
    const [{ id } = { id: '' }] = view().services.by('name', object)
    const body = { kind: 'serviceRemove', serviceRemove: { id } } as const
    const options = { audit, hostname: 'm1', log: silentLog }
    return writeAsOwner(options, { view, write }, { owner, body, action: 'follow tag', object })
  }
  const findFault = (wallMs = 0) =>
    findOwnerFault({ view: view(), wallMs }, owner, (caller) => checkMay(caller, 'service:update'))
  return { world, view, entries, remove, findFault }
}

test('a write has the scope of its owner, and the audit log names the owner', async () => {
  const { entries, remove } = await setUp({})

  await remove('shop_web')
  await expect(remove('blog_web')).rejects.toThrow('token ci (role own) may not')

  const entry = { User: 'ci', Role: 'own', From: 'swarm', Action: 'follow tag', Node: 'm1' }
  expect(entries).toMatchObject([
    { ...entry, Object: 'shop_web', Result: 'ok' },
    { ...entry, Object: 'blog_web', Result: 'denied', Status: 403 },
  ])
})

test('an owner whose token was removed has no rights', async () => {
  const { world, remove, findFault } = await setUp({})
  expect(findFault()).toBeUndefined()

  await world.succeed('DELETE /tsswarm/v1/tokens/ci')

  expect(findFault()).toBe('the token ci was removed')
  await expect(remove('shop_web')).rejects.toThrow('the token is not valid')
})

test('an absent owner is not the administrator', async () => {
  const { view } = await setUp({})

  const fault = findOwnerFault({ view: view(), wallMs: 0 }, undefined, () => undefined)

  expect(fault).toBe('the following has no owner')
})
