/** Tests Go templates with generated input, with the largest work limit that a task has. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  formatRecipe,
  mutationOf,
  nestingOf,
  parseOrRefuse,
  type Recipe,
  runOf,
  sequenceOf,
} from '../../test/odd-input.ts'
import { compileTemplate } from './template.ts'

const LENGTH_MAX = 256 * 1024
const WORK_MAX = 10_000_000
const DATA = { A: 'a b', Labels: new Map([['a', 'b']]), List: [1, 'a', [null]], Call: () => 'a' }
const FUNCTIONS = [
  ...['json', 'split', 'join', 'title', 'upper', 'pad', 'truncate', 'print', 'printf', 'len'],
  ...['index', 'eq', 'lt', 'not', 'and', 'or', 'own', '.Call'],
]
const OPERANDS = [
  ' $x',
  ' $l',
  ' .',
  ' .A',
  ' .Labels',
  ' .List',
  ' ""',
  ' -1',
  ' 999',
  ' "%999q"',
  ' nil',
]
const VALID =
  '{{/* a */}}{{range $k, $v := .Labels -}} {{if eq $k "a"}}{{$v | json}}{{else}}b{{end}}{{end}}'
const PIECES = [
  '{{',
  '}}',
  '(',
  ')',
  '"',
  '`',
  '\\',
  '.A',
  '|',
  ' ',
  '-',
  '$',
  ':=',
  '9',
  '\n',
  '{{end}}',
]

function check(recipe: Recipe): void {
  const options = { isStrict: false, workMax: WORK_MAX, functions: { own: () => 'a' } }
  const source = formatRecipe(recipe, LENGTH_MAX)
  const output = parseOrRefuse(() => compileTemplate(source, options)(DATA))
  expect(String(output).length).toBeLessThan(2 * WORK_MAX)
}

test('any calls in any blocks are evaluated or refused', async () => {
  const call = fc
    .tuple(
      fc.constantFrom('', '$x := '),
      fc.constantFrom(...FUNCTIONS),
      fc.array(fc.constantFrom(...OPERANDS), { maxLength: 3 }),
    )
    .map(([start, name, operands]) => `{{${start}${name}${operands.join('')}}}`)
  const calls = fc.oneof(
    fc.array(
      call.chain((each) => runOf([each])),
      { maxLength: 3 },
    ),
    sequenceOf('{{own', fc.array(runOf(OPERANDS), { maxLength: 2 }), '}}'),
  )
  const blocks = [
    ['{{range $l}}', '{{end}}'],
    ['{{with $x}}', '{{end}}'],
  ] as const
  const template = sequenceOf(
    ...[
      '{{$x := "',
      runOf(['a ', '%s', '1', '\\"']).map((run) => [run]),
      '"}}{{$l := split $x ""}}',
    ],
    fc.oneof(calls, nestingOf(blocks, calls)),
  )

  await fc.assert(fc.property(template, check), { numRuns: 100 })
})

test('any change of a valid template is evaluated or refused', async () => {
  await fc.assert(fc.property(mutationOf(VALID, PIECES), check), { numRuns: 200 })
})
