/**
 * Tests how templates in a container spec are expanded for a task, and which templates are refused.
 */
import { expect, test } from 'vitest'
import { type ContainerSpec, emptyContainerSpec, emptyMount } from '../proto/gen/specs.ts'
import { task } from '../test/build.ts'
import { expandContainer } from './task-template.ts'

const host = { hostname: 'alpha', platform: { architecture: 'x86_64', os: 'linux' } }
const labels = new Map([['tier', 'front']])
const web = task({
  id: 't1',
  nodeId: 'n1',
  serviceId: 's1',
  slot: 2,
  serviceAnnotations: { name: 'web', labels },
})

function expand(part: Partial<ContainerSpec>, of = web): ContainerSpec {
  return expandContainer({ ...emptyContainerSpec, ...part }, of, host)
}

test.each([
  ['A={{.Service.ID}} {{.Service.Name}} {{.Service.Labels.tier}}', 'A=s1 web front'],
  ['A={{index .Service.Labels "tier"}}{{.Service.Labels.none}}', 'A=front<no value>'],
  ['A={{.Node.ID}} {{.Node.Hostname}} {{.Node.Platform.Architecture}}', 'A=n1 alpha x86_64'],
  ['A={{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}', 'A=t1 web.2.t1 2'],
  ['A=plain } {', 'A=plain } {'],
])('%s', (entry, text) => {
  expect(expand({ env: [entry] }).env).toEqual([text])
})

test('the slot of a global task is its node', () => {
  const env = ['A={{.Task.Slot}} {{.Task.Name}}']

  expect(expand({ env }, { ...web, slot: 0 }).env).toEqual(['A=n1 web.n1.t1'])
})

test('the host name and mounts have templates too', () => {
  const mounts = [
    {
      ...emptyMount,
      source: 'data-{{.Task.Slot}}',
      target: '/{{.Service.Name}}',
      volumeLabels: new Map([['{{a}}', '{{.Node.Hostname}}']]),
      volumeOptions: new Map([['device', ':/{{.Task.Slot}}']]),
    },
  ]

  expect(expand({ hostname: '{{.Service.Name}}-{{.Task.Slot}}', mounts })).toMatchObject({
    hostname: 'web-2',
    mounts: [
      {
        source: 'data-2',
        target: '/web',
        volumeLabels: new Map([['{{a}}', 'alpha']]),
        volumeOptions: new Map([['device', ':/2']]),
      },
    ],
  })
})

test.each<[string, Partial<ContainerSpec>, string]>([
  [
    'an unknown field',
    { env: ['A={{.Node.Name}}'] },
    'ContainerSpec.Env A: template parsing error: line 1, column 5: there is no such field',
  ],
  ['an open action', { env: ['A={{.Node'] }, 'unclosed action'],
  ['no host name', { hostname: '{{.Task.Name}}\nb' }, '"web.2.t1\nb" is not a valid host name'],
  ['a wide one', { env: ['A={{printf "%99999999s" "a"}}'] }, 'at most 1000 wide'],
  [
    'one that takes long',
    {
      env: [
        `A=${'{{range $.Service.Labels}}{{range $.Service.Labels}}'.repeat(9)}x${'{{end}}'.repeat(18)}`,
      ],
    },
    'the template takes too much time or memory',
  ],
])('%s is refused', (_name, part, message) => {
  const many = new Map(Array.from({ length: 10 }, (_, at) => [`l${at}`, 'x']))
  const of = { ...web, serviceAnnotations: { name: 'web', labels: many } }

  expect(() => expand(part, of)).toThrow(message)
})

test('many cheap templates are refused if their total cost is too high', () => {
  const env = Array.from({ length: 2_000 }, (_, at) => `V${at}={{printf "%900s" "a"}}`)

  expect(() => expand({ env })).toThrow('takes too much time or memory')
})

test('an error names the variable and not its value', () => {
  let message = ''
  try {
    expand({ env: ['PASSWORD=hunter2{{nothing}}'] })
  } catch (error) {
    message = String(error)
  }

  expect(message).toContain('ContainerSpec.Env PASSWORD: template parsing error: line 1, column 19')
  expect(message).not.toContain('hunter2')
})

test('long plain text and many labels do not exceed the template limits', () => {
  const long = 'x'.repeat(100_000)
  const many = new Map(Array.from({ length: 500 }, (_, at) => [`label-${at}`, 'x'.repeat(100)]))
  const of = { ...web, serviceAnnotations: { name: 'web', labels: many } }
  const pick = '{{index .Service.Labels "label-7"}}'.repeat(20)

  expect(expand({ env: [`A={{.Task.Slot}}${long}`, `B=${pick}`] }, of).env).toEqual([
    `A=2${long}`,
    `B=${'x'.repeat(2_000)}`,
  ])
})
