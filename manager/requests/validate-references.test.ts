/**
 * Tests how services reference secrets and configs, and that secrets and configs in use cannot be
 * removed.
 */
import { expect, test } from 'vitest'
import {
  emptyContainerSpec,
  emptyFileReference,
  emptyServiceSpec,
  type FileReference,
} from '../../proto/gen/specs.ts'
import { config, secret, service, storeWith } from '../../test/build.ts'
import { checkReferenced, checkReferences, checkUnused } from './validate-references.ts'

function refer(name: string, part: Partial<FileReference> = {}): FileReference {
  return { ...emptyFileReference, id: name, name, target: name, mode: 0o444, ...part }
}

test.each<[string, readonly FileReference[], readonly FileReference[], string]>([
  ['no id', [refer('a', { id: '' })], [], 'malformed secret reference'],
  ['no name', [], [refer('a', { name: '' })], 'malformed config reference'],
  ['no target', [refer('a', { target: '' })], [], 'malformed secret reference, no target provided'],
  ['a folder', [refer('a', { target: 'b/' })], [], 'no target provided'],
  ['the root', [], [refer('a', { target: '..' })], '".." of a is not a valid file name'],
  ['more than permissions', [refer('a', { mode: 0o10000 })], [], '010000 of a has bits other than'],
  [
    'one target twice',
    [refer('a', { target: 'x' }), refer('b', { target: '/run/secrets/x' })],
    [],
    "secret references 'a' and 'b' have a conflicting target: '/run/secrets/x'",
  ],
  [
    'a config at a secret’s',
    [refer('a')],
    [refer('b', { target: '/run/secrets/a' })],
    'conflicting',
  ],
])('refuses %s', (_name, secrets, configs, message) => {
  expect(() => checkReferences({ ...emptyContainerSpec, secrets, configs })).toThrow(message)
})

test('a service may refer to existing objects by id and name', () => {
  const view = storeWith({ secrets: [secret({ id: 'a' })], configs: [config({ id: 'b' })] }).view()
  const check = (secrets: readonly FileReference[], configs: readonly FileReference[]) =>
    checkReferenced(
      view,
      service({ spec: { task: { container: { secrets, configs } } } }).spec ?? emptyServiceSpec,
    )

  expect(() => check([refer('a')], [refer('b')])).not.toThrow()
  expect(() => check([refer('b')], [])).toThrow('secret not found: b')
  expect(() => check([], [refer('b', { name: 'c' }), refer('d')])).toThrow(
    'configs not found: c, d',
  )
})

test('objects that services use are not removed', () => {
  const uses = (id: string) =>
    service({ id, spec: { task: { container: { secrets: [refer('a')] } } } })
  const secrets = [secret({ id: 'a' }), secret({ id: 'b' })]
  const view = storeWith({ secrets, services: [uses('web'), uses('db')] }).view()

  expect(() => checkUnused(view, 'secret', ['a'])).toThrow(
    "secret 'a' is in use by the following services: db, web",
  )
  expect(() => checkUnused(view, 'secret', ['b'])).not.toThrow()
})
