/**
 * Tests requests that create, update and remove secrets and configs. The rules for both are the
 * same, except for the maximum size.
 */
import { describe, expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { type Annotations, emptyFileReference, emptyReplicatedJob } from '../../proto/gen/specs.ts'
import { applyTo, config, secret, service, storeWith } from '../../test/build.ts'
import type { Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import {
  handleConfigCreate,
  handleConfigRemove,
  handleConfigUpdate,
  handleSecretCreate,
  handleSecretRemove,
  handleSecretUpdate,
} from './secrets.ts'

const CONTEXT: HandlerContext = {
  now: 1_000,
  wallMs: 1_700_000_000_000,
  random: newSeededRandom(1),
  caller: emptyCaller,
  managers: [],
}
type Spec = {
  readonly annotations: Annotations
  readonly data: Uint8Array
  readonly template: boolean
}
type Kind = {
  readonly kind: 'secret' | 'config'
  readonly bytesMax: number
  readonly create: (view: View, spec: Spec) => Handled
  readonly update: (
    view: View,
    request: { id: string; version: number; spec: Spec; replaceData?: boolean },
  ) => Handled
  readonly remove: (view: View, id: string) => Handled
}

const KINDS: readonly Kind[] = [
  {
    kind: 'secret',
    bytesMax: 512_000,
    create: (view, spec) => handleSecretCreate(view, { spec }, CONTEXT),
    update: (view, request) =>
      handleSecretUpdate(view, { replaceData: false, ...request }, CONTEXT),
    remove: (view, id) => handleSecretRemove(view, { id }, CONTEXT),
  },
  {
    kind: 'config',
    bytesMax: 1_024_000,
    create: (view, spec) => handleConfigCreate(view, { spec }, CONTEXT),
    update: (view, request) =>
      handleConfigUpdate(view, { replaceData: false, ...request }, CONTEXT),
    remove: (view, id) => handleConfigRemove(view, { id }, CONTEXT),
  },
]

describe.each(KINDS)('$kind', ({ kind, bytesMax, create, update, remove }) => {
  const view = storeWith({
    secrets: [secret({ id: 'key' })],
    configs: [config({ id: 'key' })],
    index: 4,
  }).view()

  test('is created with its data', () => {
    const { changes, reply } = create(view, specOf('new.key', 3))

    expect(changes).toMatchObject([
      { kind: 'create', table: `${kind}s`, object: { id: reply.id, spec: specOf('new.key', 3) } },
    ])
  })

  test('holds at least a byte and less than its limit', () => {
    const message = `data must be larger than 0 and less than ${bytesMax} bytes`

    expect(() => create(view, specOf('new', bytesMax - 1))).not.toThrow()
    expect(() => create(view, specOf('new', bytesMax))).toThrow(message)
    expect(() => create(view, specOf('new', 0))).toThrow(message)
  })

  const names: readonly (readonly [string, string])[] = [
    ['', 'name must be provided'],
    ['-x', 'invalid name, only 64'],
    ['x'.repeat(65), 'invalid name, only 64'],
    ['KEY', 'KEY already exists'],
  ]
  test.each(names)('is not made with the name %j', (name, message) => {
    expect(() => create(view, specOf(name, 1))).toThrow(message)
  })

  test('is refused with labels that are too large for a log entry', () => {
    const spec = specOf('new', 1)
    const labels = new Map([['a', 'x'.repeat(20_000)]])

    expect(() => create(view, { ...spec, annotations: { name: 'new', labels } })).toThrow(
      'is larger than 16384 bytes',
    )
  })

  test('changes its labels, with its data repeated or left out', () => {
    const labels = new Map([['a', 'b']])
    const before = (kind === 'secret' ? view.secrets : view.configs).get('key')

    for (const data of [new Uint8Array([1]), new Uint8Array()]) {
      const spec = { annotations: { name: 'key', labels }, data, template: false }
      const { changes } = update(view, { id: 'key', version: 4, spec })

      expect(changes).toEqual([
        {
          kind: 'update',
          table: `${kind}s`,
          object: { ...before, spec: { ...before?.spec, annotations: { name: 'key', labels } } },
        },
      ])
    }
  })

  test('is unchanged by an update with the same labels', () => {
    const request = { id: 'key', version: 4, spec: specOf('key', 0) }

    expect(update(view, request)).toEqual({ changes: [], reply: { id: 'key' } })
  })

  test('refuses updates of other fields', () => {
    const message = 'only updates to Labels are allowed'

    for (const spec of [specOf('other', 0), specOf('key', 2), specOf('KEY', 0)])
      expect(() => update(view, { id: 'key', version: 4, spec })).toThrow(message)
    expect(() => update(view, { id: 'key', version: 3, spec: specOf('key', 0) })).toThrow(
      'update out of sequence',
    )
  })

  test('gets a new version when its data changes, and its services are updated', () => {
    const reference = { ...emptyFileReference, id: 'key', name: 'key', target: '/key' }
    const users = (['web', 'job', 'other'] as const).map((id) => {
      const references = id === 'other' ? [] : [reference]
      const container = { [`${kind}s`]: references }
      const mode = { kind: 'replicatedJob', replicatedJob: emptyReplicatedJob } as const
      const spec = { task: { container }, ...(id === 'job' && { mode }) }
      const jobStatus = id === 'job' ? { iteration: 3 } : undefined
      return service({ id, specVersion: 5, spec, jobStatus, updateStatus: { state: 'paused' } })
    })
    const used = storeWith({
      secrets: [secret({ id: 'key' })],
      configs: [config({ id: 'key' })],
      services: users,
      index: 4,
    })
    const replace = (id: string, bytes: number) => {
      const request = { id, version: 4, spec: specOf('key', bytes), replaceData: true }
      return update(used.view(), request)
    }

    const { changes, reply } = replace('key', 2)

    expect(reply.id).not.toBe('key')
    const moved = [{ ...reference, id: reply.id }]
    expect(changes).toMatchObject([
      { kind: 'create', object: { id: reply.id, generation: 1, spec: specOf('key', 2) } },
      { object: { id: 'job', jobStatus: { iteration: 3 }, specVersion: 6 } },
      {
        kind: 'update',
        table: 'services',
        object: {
          id: 'web',
          spec: { task: { container: { [`${kind}s`]: moved } } },
          specVersion: 6,
          previousSpec: users[0]?.spec,
          previousSpecVersion: 5,
          updateStatus: undefined,
        },
      },
    ])

    applyTo(used, changes)
    expect(() => replace('key', 3)).toThrow(`update out of sequence: ${kind} key was replaced`)
    const again = { id: reply.id ?? '', version: 5, spec: specOf('key', 2), replaceData: true }
    expect(update(used.view(), again)).toMatchObject({
      changes: [{ kind: 'update', object: { id: reply.id } }],
      reply: { id: reply.id },
    })
    expect(() => create(used.view(), specOf('key', 1))).toThrow('key already exists')
  })

  test('can only be replaced by valid data under the same name', () => {
    const replace = (spec: Spec) => update(view, { id: 'key', version: 4, spec, replaceData: true })

    expect(() => replace(specOf('key', 0))).toThrow('data must be larger than 0')
    expect(() => replace(specOf('other', 2))).toThrow(`renaming ${kind} "key" is not supported`)
    expect(() => replace({ ...specOf('key', 2), template: true })).not.toThrow()
  })

  test('is removed with all its versions, when no service uses any', () => {
    const refer = { ...emptyFileReference, id: 'key', name: 'key', target: '/key' }
    const objects = [
      { id: 'key' },
      { id: 'key2', generation: 1, spec: { annotations: { name: 'key' } } },
    ]
    const versions = (services: readonly Service[]) =>
      storeWith({
        secrets: objects.map((each) => secret(each)),
        configs: objects.map((each) => config(each)),
        services,
      }).view()
    const wentBack = service({
      id: 'web',
      spec: { task: { container: { [`${kind}s`]: [refer] } } },
    })

    expect(() => remove(versions([wentBack]), 'key2')).toThrow(
      `${kind} 'key' is in use by the following service: web`,
    )
    for (const id of ['key', 'key2'])
      expect(remove(versions([]), id).changes).toMatchObject([{ id: 'key' }, { id: 'key2' }])
  })

  test('may be a template, which is tried when it is made', () => {
    const make = (text: string) =>
      create(view, { ...specOf('new', 0), data: new TextEncoder().encode(text), template: true })

    expect(() => make('{{secret "key"}} {{.Node.Hostname}}')).not.toThrow()
    expect(() => make('{{nothing}}')).toThrow('column 3: there is no such function')
    expect(() => make('{{if .Node}}')).toThrow('has no {{end}}')
    const data = Uint8Array.of(97, 10, 0xfc)
    expect(() => create(view, { ...specOf('new', 0), data, template: true })).toThrow(
      `${kind} new: invalid UTF-8 in line 2`,
    )
  })

  test('is removed, and refused when it is unknown', () => {
    expect(remove(view, 'key').changes).toEqual([{ kind: 'remove', table: `${kind}s`, id: 'key' }])
    expect(() => remove(view, 'nokey')).toThrow(`${kind} nokey not found`)
    expect(() => update(view, { id: 'nokey', version: 4, spec: specOf('nokey', 0) })).toThrow(
      `${kind} nokey not found`,
    )
  })
})

function specOf(name: string, bytes: number): Spec {
  return {
    annotations: { name, labels: new Map() },
    data: new Uint8Array(bytes).fill(7),
    template: false,
  }
}
