/** Tests reading the rules of Traefik routers, also against a direct evaluation of random rules. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { matchesPath } from '../route.ts'
import { parseRule } from './rule.ts'

function read(rule: string): string {
  return parseRule(rule, 'http')
    .map(({ host, path, match }) => `${host}${path}${match === 'exact' ? '$' : ''}`)
    .join(' ')
}

test.each([
  ['Host(`A.test`)', 'a.test/'],
  [' host ( "a.test." )\n', 'a.test/'],
  ['HostHeader(`a.test`, `b.test`)', 'a.test/ b.test/'],
  ['Host(`*.a.test`)', '*.a.test/'],
  ['Path(`/x`) && Host(`a.test`)', 'a.test/x$'],
  ['Host(`a.test`) && PathPrefix(`/x`, `/y/`)', 'a.test/x a.test/y/'],
  ['Host(`a.test`) || Host(`b.test`) && Path(`/x`)', 'a.test/ b.test/x$'],
  ['(Host(`a.test`) || Host(`b.test`)) && Path(`/x`)', 'a.test/x$ b.test/x$'],
  ['Host(`a.test`) && PathPrefix(`/x/y`) && PathPrefix(`/x`)', 'a.test/x/y'],
  ['Host(`a.test`) && Path(`/x`) && PathPrefix(`/x`)', 'a.test/x$'],
  ['HostRegexp(`{sub}.a.test`)', '*.a.test/'],
  ['HostRegexp(`a.test`, `{sub:[a-z0-9-]+}.a.test`)', 'a.test/ *.a.test/'],
  ['HostRegexp(`{any:.*}.a.test`)', '*.a.test/'],
  ['HostRegexp(`^.+\\.a\\.test$`)', '*.a.test/'],
  ['HostRegexp("^.+\\\\.a\\\\.test$")', '*.a.test/'],
  ['HostRegexp(`(?i)^([^.]+)\\.a\\.test$`)', '*.a.test/'],
  ['HostRegexp(`[\\w-]+\\.a\\.test`)', '*.a.test/'],
  ['HostRegexp(`^a\\.test$`)', 'a.test/'],
])('the rule %s matches %s', (rule, expected) => {
  expect(read(rule)).toBe(expected)
})

test.each([
  ['PathPrefix(`/x`)', 'needs a host'],
  ['Host(`a.test`) || Path(`/x`)', 'needs a host'],
  ['Host(`*`)', 'needs a host'],
  ['Host(`a.test`) && ClientIP(`10.0.0.0/8`)', 'cannot match with "ClientIP"'],
  ['Host(`a.test`) && !PathPrefix(`/admin`)', 'cannot match with "!"'],
  ['HostSNI(`a.test`)', 'cannot match with "HostSNI"'],
  ['constructor(`a.test`)', 'cannot match with "constructor"'],
  ['Host(`a.test`) && Host(`b.test`)', 'joins the hosts'],
  ['Host(`a.test`) && Path(`/x`) && PathPrefix(`/y`)', 'joins the paths'],
  ['Host(`a.test`) && Path(`/x/{id}`)', 'path "/x/{id}"'],
  ['Host(`a.test`) && Path(`/x:22`)', 'path "/x:22"'],
  ['Host(`a.test,http=only`)', 'not a host name'],
  ['Host(`a.test/x`)', 'not a host name'],
  ['HostRegexp(`{host:.+}`)', 'no regular expression'],
  ['HostRegexp(`{sub:(a|b)}.a.test`)', 'no regular expression'],
  ['HostRegexp(`^[0-9]+\\.a\\.test$`)', 'no regular expression'],
  ['HostRegexp(`^app-.+\\.a\\.test$`)', 'no regular expression'],
  ["Host('a.test')", 'write a text in backticks for "\'"'],
  ['Host(`a.test)', 'write a text in backticks'],
  ['Host()', 'write a text in backticks'],
  ['Host(`a.test`', 'write ")" at the end'],
  ['Host(`a.test`) &&', 'write a matcher at the end'],
  ['Host(`a.test`) | Host(`b.test`)', 'write && or || for "|"'],
  ['('.repeat(8_000), 'levels of parentheses'],
  [`Host(\`a.test\`)${'&&(Path(`/`)||Path(`/`))'.repeat(300)}`, 'more than 100 routes'],
  [`Host(${'`a.test`,'.repeat(100)}\`a.test\`)`, 'more than 100 routes'],
])('the bad rule %# is refused', (rule, message) => {
  expect(() => read(rule)).toThrow(message)
})

type Rule = { readonly text: string; readonly matches: (host: string, path: string) => boolean }

const HOSTS = ['a.test', 'b.test']
const PATHS = ['/', '/x', '/x/', '/xy', '/x/y']

test('the targets of a rule match exactly the requests that the rule matches', async () => {
  const leaves: readonly Rule[] = [
    ...[...HOSTS, ...HOSTS, ...HOSTS].map(
      (name): Rule => ({ text: `Host(\`${name}\`)`, matches: (host) => host === name }),
    ),
    ...PATHS.flatMap((own): Rule[] => [
      { text: `Path(\`${own}\`)`, matches: (_, path) => path === own },
      { text: `PathPrefix(\`${own}\`)`, matches: (_, path) => path.startsWith(own) },
    ]),
  ]
  const { rule } = fc.letrec<{ rule: Rule }>((tie) => ({
    rule: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(...leaves),
      fc.tuple(tie('rule'), fc.boolean(), tie('rule')).map(
        ([left, isAnd, right]): Rule => ({
          text: `(${left.text} ${isAnd ? '&&' : '||'} ${right.text})`,
          matches: (...request) =>
            [left, right][isAnd ? 'every' : 'some']((each) => each.matches(...request)),
        }),
      ),
    ),
  }))
  await fc.assert(
    fc.property(rule, ({ text, matches }) => {
      let targets: ReturnType<typeof parseRule> = []
      try {
        targets = parseRule(text, 'http')
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        fc.pre(false)
      }
      for (const host of HOSTS)
        for (const path of PATHS)
          expect(targets.some((each) => each.host === host && matchesPath(each, path))).toBe(
            matches(host, path),
          )
    }),
    { numRuns: 300 },
  )
})
