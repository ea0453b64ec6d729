/** Tests the tags and attributes that Docker's log options add to container logs. */
import { expect, test } from 'vitest'
import { checkAttributes, formatTag, type LogOrigin, listAttributes } from './log-attributes.ts'

const origin: LogOrigin = {
  containerId: 'abcdefghijklmnopqrstuvwxy',
  containerName: 'web.1.abc',
  createdMs: 0,
  imageId: 'sha256:0123456789abcdef',
  imageName: 'nginx:1',
  command: 'nginx -g x',
  hostname: 'node-1',
  env: ['OS=linux', 'PASSWORD=a=b', 'EMPTY='],
  labels: new Map([
    ['com.example.team', 'blue'],
    ['OS', 'of a label'],
  ]),
}
const of = (options: Readonly<Record<string, string>>) => new Map(Object.entries(options))

test.each([
  ['', 'abcdefghijkl'],
  ['docker/{{.Name}}/{{.ID}}', 'docker/web.1.abc/abcdefghijkl'],
  ['{{.ImageName}} {{.ImageID}}', 'nginx:1 0123456789ab'],
  ['{{.Hostname}} {{.Command}}', 'node-1 nginx -g x'],
  ['{{index .ContainerLabels "com.example.team"}}', 'blue'],
  ['plain', 'plain'],
])('tag template %j expands to %j', (tag, expected) => {
  expect(formatTag(of({ tag }), origin, '{{.ID}}')).toBe(expected)
})

test.each([
  [{}, {}],
  [{ labels: 'com.example.team,none' }, { 'com.example.team': 'blue' }],
  [{ 'labels-regex': '^com\\.' }, { 'com.example.team': 'blue' }],
  [{ env: 'PASSWORD,EMPTY' }, { PASSWORD: 'a=b', EMPTY: '' }],
  [{ labels: 'OS', 'env-regex': '^O' }, { OS: 'linux' }],
])('%j selects attributes %j', (options, expected) => {
  expect(Object.fromEntries(listAttributes(of(options), origin))).toEqual(expected)
})

test.each(['env-regex', 'labels-regex'])('%s has a length limit', (option) => {
  const options = of({ [option]: `${'a?'.repeat(4_000)}b` })

  expect(() => checkAttributes(options, 'Options')).toThrow('at most 1024 characters')
})
