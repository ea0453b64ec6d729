/**
 * Tests the files that a container gets for its secrets and configs: their paths, owners and
 * contents, and the templates in them.
 */
import { expect, test } from 'vitest'
import { emptyContainerSpec, emptyFileReference } from '../../proto/gen/specs.ts'
import { task } from '../../test/build.ts'
import { savedForms } from '../../test/saved-texts.ts'
import { listFiles, listFileTargets } from './container-files.ts'
import type { Content } from './runtime.ts'

const host = { hostname: 'alpha', platform: { architecture: 'x86_64', os: 'linux' } }
const spec = {
  ...emptyContainerSpec,
  env: ['MODE=test'],
  secrets: [{ ...emptyFileReference, id: 's1', name: 'key', target: 'key', uid: 5, mode: 0o400 }],
  configs: [{ ...emptyFileReference, id: 'c1', name: 'motd', target: '/etc/motd', mode: 0o444 }],
}

function holding(text: string, isTemplate = false): Content {
  return { data: new TextEncoder().encode(text), isTemplate }
}

test('each file has its path, owner and content', () => {
  const contents = new Map([
    ['s1', holding('a')],
    ['c1', holding('{{')],
  ])

  const files = listFiles(task(), spec, host, contents)

  expect(files).toEqual([
    { target: '/run/secrets/key', uid: 5, gid: 0, mode: 0o400, data: holding('a').data },
    { target: '/etc/motd', uid: 0, gid: 0, mode: 0o444, data: holding('{{').data },
  ])
  expect(listFileTargets(spec)).toEqual(files.map(({ target, mode }) => ({ target, mode })))
})

test('templates can use the task’s data, secrets, configs and variables', () => {
  const text = '{{.Node.Hostname}} {{.Task.Slot}} {{secret "key"}} {{env "MODE"}}'
  const contents = new Map([
    ['s1', holding('s3cret')],
    ['c1', holding(text, true)],
  ])

  const [, motd] = listFiles(task({ slot: 3 }), spec, host, contents)

  expect(new TextDecoder().decode(motd?.data)).toBe('alpha 3 s3cret test')
})

test.each([
  [
    '{{secret "other"}}',
    'config "motd": template parsing error: line 1, column 3: the task has no such secret',
  ],
  [
    '{{env "HOME"}}',
    'config "motd": template parsing error: line 1, column 3: the task has no such env',
  ],
])('the template %s fails with line and column', (text, message) => {
  const contents = new Map([
    ['s1', holding('a')],
    ['c1', holding(text, true)],
  ])

  expect(() => listFiles(task(), spec, host, contents)).toThrow(message)
})

test('a template may be saved as UTF-16, and keeps its line ends', () => {
  for (const [form, data] of savedForms('{{.Task.Slot}}\n')) {
    const contents = new Map([
      ['s1', holding('x')],
      ['c1', { data, isTemplate: true }],
    ])
    const [, motd] = listFiles(task({ slot: 3 }), spec, host, contents)
    const text = new TextDecoder().decode(motd?.data)
    expect([form, text.replace(/\r\n?/, '\n')]).toEqual([form, '3\n'])
    if (form.includes('Windows')) expect(text).toBe('3\r\n')
  }
})

test('the error names a secret that was removed from the swarm', () => {
  expect(() => listFiles(task(), spec, host, new Map([['s1', holding('a')]]))).toThrow(
    'config "motd" no longer exists in the swarm',
  )
})

/** Lists the files of `count` configs with the same content. `idOf` says which of them are one. */
function listMany(count: number, content: Content, idOf: (at: number) => string) {
  const configs = Array.from({ length: count }, (_, at) => ({
    ...emptyFileReference,
    id: idOf(at),
    target: `/${at}`,
  }))
  const contents = new Map(configs.map(({ id }) => [id, content]))
  const env = [`BIG=${'x'.repeat(100_000)}`]
  return listFiles(task(), { ...emptyContainerSpec, env, configs }, host, contents)
}

const costly = holding('{{len (env "BIG")}}'.repeat(50), true)

test('a template that is mounted at many paths is expanded once', () => {
  const files = listMany(3_000, costly, () => 'c1')

  expect(new Set(files.map(({ data }) => data)).size).toBe(1)
})

test('the templates of a task share one work limit', () => {
  expect(() => listMany(3, costly, String)).toThrow('too much time or memory')
  expect(() => listMany(30, holding('x'.repeat(500_000), true), String)).toThrow('too much time')
})

test('the files of a task are limited in total size', () => {
  expect(() => listMany(3_000, holding('x'.repeat(500_000)), () => 'c1')).toThrow('in total')
})
