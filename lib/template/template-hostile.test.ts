/** Tests hostile templates that try to waste time, exhaust memory or leak secrets. */
import { describe, expect, test } from 'vitest'
import { refusalOf } from '../../test/odd-input.ts'
import { compileTemplate, type TemplateValue } from './template.ts'

const SECRET = 'hunter2'

/**
 * Evaluates a template. `workMax` limits the number of steps, so that a harmful template cannot run
 * forever.
 */
function use(source: string, value: TemplateValue = {}, workMax = 20_000): string {
  return compileTemplate(source, { isStrict: true, workMax })(value)
}

describe('an untrusted template', () => {
  test.each([
    ['strings behind an open action', `{{${' "a"'.repeat(200_000)}`],
    ['open actions', '{{'.repeat(200_000)],
    ['open actions with spaces', '{{ '.repeat(200_000)],
    ['quotes', `{{${'"'.repeat(200_001)}`],
    ['backslashes', `{{"${'\\'.repeat(200_001)}`],
    ['dots', `{{${'.'.repeat(200_000)}`],
    ['dashes', `{{${' -'.repeat(200_000)}`],
    ['open comments', '{{/*'.repeat(200_000)],
    ['parentheses', `{{${'('.repeat(200_000)}`],
    ['blocks', '{{if 1}}'.repeat(200_000)],
    ['a chain of else', `{{if 1}}${'{{else if 1}}'.repeat(100_000)}`],
    ['numbers', `{{${'1'.repeat(200_000)}#}}`],
    ['spaces', `{{${' '.repeat(200_000)}#}}`],
  ])('is refused at once: %s', (_name, source) => {
    expect(() => use(source)).toThrow(/^template parsing error: line 1, column \d+: /)
  })

  test.each([
    ['a value that doubles', `{{$x := "0123456789"}}${'{{$x := print $x $x}}'.repeat(26)}`],
    ['a long separator', '{{$x := printf "%1000s" "a"}}{{len (join (split $x "") $x)}}'],
    ['a list for each step', `{{$x := printf "%1000s" "a"}}${'{{$y := split $x ""}}'.repeat(20)}`],
    ['wide fields', `{{$x := printf "${'%1000s'.repeat(900)}"}}`],
    [
      'a condition that is thrown away',
      `{{$x := printf "%1000s" "a"}}${'{{if print $x}}{{end}}'.repeat(200)}`,
    ],
    ['fields of a large object', '{{range .all}}{{range $.all}}{{end}}{{end}}'],
  ])('is charged for every value, even if it is not printed: %s', (_name, source) => {
    const all = Array.from({ length: 900 }, (_, at) => at)
    const before = process.memoryUsage().heapUsed

    expect(() => use(source, { all })).toThrow('takes too much time or memory')
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(64 * 1_048_576)
  })

  test.each([
    `{{${SECRET}`,
    `{{${SECRET}}}`,
    `{{.${SECRET}}}`,
    `{{$${SECRET}}}`,
    `{{"${SECRET}}}`,
    `{{if .A}}${SECRET}`,
    `{{end ${SECRET}}}`,
    `{{else ${SECRET}}}`,
    `{{if .A}}{{else ${SECRET}}}{{end}}`,
    `{{.A "${SECRET}"}}`,
    `{{"${SECRET}" := 1}}`,
    `{{/* ${SECRET}`,
    `{{#${SECRET}}}`,
    `{{printf "%9999s" "${SECRET}"}}`,
    `{{pad "${SECRET}" "${SECRET}" 1}}`,
    `{{index .A "${SECRET}" | ${SECRET}}}`,
  ])('is not quoted by the error: %s', (source) => {
    let message = ''
    try {
      use(`first line\n  ${source}`, { A: 'a' })
    } catch (error) {
      message = String(error)
    }

    expect(message).toMatch(/template parsing error: line 2, column \d+: /)
    expect(message).not.toContain(SECRET)
  })

  test('cannot overflow the stack with arguments', () => {
    const source = `{{.call${' 1'.repeat(200_000)}}}`

    expect(() => use(source, { call: () => '' })).toThrow('more than 1000 arguments')
  })

  test.each([
    ['a list as an index', '{{range $x}}{{$y := index $x $x}}{{end}}'],
    [
      'a distant variable',
      `${'{{if 1}}'.repeat(190)}{{range $x}}{{if or${' $x'.repeat(900)}}}{{end}}{{end}}${'{{end}}'.repeat(190)}`,
    ],
  ])('is charged for the time of %s', (_name, loop) => {
    const source = `{{$x := split (printf "${'%1000s'.repeat(20)}") ""}}${loop}`

    expect(refusalOf(() => use(source, {}, 10_000_000))).toContain('takes too much time')
  })

  test('shares a budget with other templates', () => {
    const account = { left: 100 }
    const template = compileTemplate('{{print .}}', { isStrict: true, account })

    expect(template('x'.repeat(20))).toHaveLength(20)
    expect(account.left).toBeLessThan(60)
    expect(() => template('x'.repeat(20))).toThrow('takes too much')
  })
})

test('a field belongs to a variable only without a space between them', () => {
  expect(use('{{$x := .A}}{{print $x .A}} {{print $x.B .A.B}}', { A: { B: 'b' } })).toBe(
    'map[B:b] map[B:b] b b',
  )
})
