/** Tests that the shield outlives its daemon. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { StoredShield } from './stored-shield.ts'

test('a new daemon has the shield of the last one, until the managers turn it off', () => {
  const folder = mkdtempSync(join(tmpdir(), 'shield-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const shielded = new Map([['n1', { id: 'n1', addresses: ['10.0.0.1'], ports: [2377] }]])
  const first = new StoredShield(folder)
  first.set({ nodeId: 'n1', shielded })
  const granted = { 'swarm-ports': ['t1'], 'cloud-metadata': ['t2'] }
  first.set({ nodeId: 'n1', shielded, granted })
  first.save()

  const second = new StoredShield(folder)
  expect(second.value).toEqual({
    ownPorts: [2377],
    addresses: ['10.0.0.1'],
    listeners: ['10.0.0.1 . 2377'],
    granted,
  })

  second.set({ nodeId: 'n1', granted })
  second.save()
  expect(new StoredShield(folder).value).toBeUndefined()
})

test.each([false, true])('older containers keep their reach, with a shield: %s', (hadShield) => {
  const folder = mkdtempSync(join(tmpdir(), 'shield-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [older, newer] = ['a'.repeat(64), 'b'.repeat(64)]
  mkdirSync(join(folder, 'containers'))
  writeFileSync(join(folder, 'containers', older), '')
  if (hadShield) writeFileSync(join(folder, 'shield.json'), '{}')
  new StoredShield(folder).save()
  writeFileSync(join(folder, 'containers', newer), '')

  const restarted = new StoredShield(folder)
  restarted.set({ nodeId: 'n1', shielded: new Map() })

  const passing = hadShield ? [] : [older]
  expect(restarted.value?.granted).toEqual({ 'swarm-ports': passing, 'cloud-metadata': passing })
})
