/** Tests the parsers of Dockerfiles and ignore files with generated input (`test/odd-input.ts`). */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { planStages, withoutUnusedStages } from '../../engine/builds/plan.ts'
import { applyChanges } from '../../engine/images/format/config-changes.ts'
import {
  formatRecipe,
  mutationOf,
  nestingOf,
  parseOrRefuse,
  runOf,
  sequenceOf,
} from '../../test/odd-input.ts'
import { SwarmError } from '../errors.ts'
import { isIgnored, parseIgnoreRules } from './ignore.ts'
import { FILE_BYTES_MAX } from './limits.ts'
import { parseDockerfile } from './parse.ts'
import { applySetting, isSetting } from './settings.ts'
import { expandText, expandWords, newExpansion } from './words.ts'

const LENGTH_MAX = FILE_BYTES_MAX / 2
const OUTPUT_LENGTH_MAX = 8 * FILE_BYTES_MAX
const PIECES = [
  ...['a', 'a§=b ', ' ', '\t', '\n', '\r', '\\', '\\\n', '`', '"', "'", '#', '=', '/', '../', 'ü'],
  ...[
    '$',
    '$A',
    '$A ',
    '${A',
    '${A:-',
    '${A:?',
    '${A##',
    '${A//',
    '*',
    '<< ',
    '\u00A0',
    '}',
    '[',
    ']',
    '"a",',
    '1',
    '1-65535 ',
    '§ ',
    '1s',
  ],
  ...['--', '--from=a ', '<<E ', '<<-"E"', '\nE\n', 'ONBUILD ', '__proto__', '\u2028', '\0'],
]
const SETTINGS = [
  ...['ENV A=', 'ENV ', 'LABEL ', 'EXPOSE ', 'VOLUME ', 'WORKDIR ', 'USER ', 'CMD ', 'SHELL '],
  ...['ENTRYPOINT ', 'STOPSIGNAL ', 'HEALTHCHECK --interval=', 'HEALTHCHECK CMD ', 'ONBUILD RUN '],
]
const LINES = [
  ...['ENV A=$A$A\n', 'ENV A§=$A\n', 'LABEL a§=$A\n', 'EXPOSE 1-9999\n', 'WORKDIR a\n', 'CMD a\n'],
  ...['VOLUME /§\n', 'ONBUILD COPY --from=s§ a b\n', 'SHELL ["a"]\n'],
]
const VALID = `# escape=\\
ARG A=base
FROM --platform=linux \${A:-b} AS one
ENV A="b c" \\
  D=$A
RUN --mount=type=cache,target=/c <<E
echo $A
E
FROM one
COPY --from=one ["a", "/b/"]
EXPOSE 80-90/udp
HEALTHCHECK --interval=1m30s CMD ["a"]
ONBUILD ADD <<-E /a
\tE
`

const runs = fc.array(runOf(PIECES), { maxLength: 3 })
const brackets = [
  ['${B:-', '}'],
  ['"${A:+', '}"'],
  ['[', ']'],
] as const
const linesOf = (starts: readonly string[], lines: readonly string[]) => {
  const start = fc.constantFrom(...starts).map((each) => [[each, 1] as const])
  const line = sequenceOf(start, fc.oneof(runs, nestingOf(brackets, runs)), '\n')
  const repeated = runOf(lines).map((run) => [run])
  return fc.array(fc.oneof(line, repeated), { maxLength: 4 }).map((each) => each.flat())
}

test('any Dockerfile is planned or refused, and so is each of its instructions', async () => {
  const starts = [...SETTINGS, 'FROM ', 'RUN ', 'COPY ', 'ARG ', '# a=']
  const generated = sequenceOf('FROM a\n', linesOf(starts, [...LINES, 'FROM s§ AS s§+\n']))
  const find = (name: string) => (name === 'A' ? 'a 1 '.repeat(100) : undefined)

  await fc.assert(
    fc.property(fc.oneof(generated, mutationOf(VALID, PIECES)), (recipe) => {
      const text = formatRecipe(recipe, LENGTH_MAX)
      const file = parseOrRefuse(() => parseDockerfile(text))
      if (file instanceof SwarmError) return
      parseOrRefuse(() =>
        withoutUnusedStages(planStages(file, { target: '', labels: new Map() }), find),
      )
      const largest = file.instructions.toSorted((a, b) => b.source.length - a.source.length)
      for (const each of largest.slice(0, 12)) {
        const expansion = newExpansion(find, file.escapeChar)
        const result = parseOrRefuse(() => [
          each.documents.map(({ content }) => expandText(content, expansion)),
          isSetting(each.name)
            ? applySetting({}, each, expansion)
            : expandWords(each.text, expansion),
        ])
        expect(JSON.stringify(result).length).toBeLessThan(OUTPUT_LENGTH_MAX)
      }
    }),
    { numRuns: 150 },
  )
})

test('any changes of an image are applied or refused', async () => {
  await fc.assert(
    fc.property(linesOf(SETTINGS, LINES), (recipe) => {
      const text = formatRecipe(recipe, LENGTH_MAX)
      const config = parseOrRefuse(() => applyChanges({ Env: ['A=1 2'] }, [text]))
      expect(JSON.stringify(config).length).toBeLessThan(OUTPUT_LENGTH_MAX)
    }),
    { numRuns: 80 },
  )
})

test('any ignore file is matched or refused, and the client agrees with the daemon', async () => {
  const pieces = [
    'a',
    '*',
    '**',
    '**/',
    '*a',
    '?',
    '/',
    '[',
    ']',
    '[^a]',
    '[a-',
    '\\',
    '!',
    '(',
    '\n',
  ]
  const patterns = fc.array(runOf([...pieces, '*a*a*b\n', '**/a§\n', '!*§\n']), { maxLength: 5 })
  const paths = fc.array(runOf(['a', 'a/', 'b', '\n']), { minLength: 1, maxLength: 3 })

  await fc.assert(
    fc.property(patterns, paths, (recipe, pathRecipe) => {
      const [text, path] = [formatRecipe(recipe, LENGTH_MAX), formatRecipe(pathRecipe, 8_000)]
      const result = parseOrRefuse(() => isIgnored(text, path))
      if (typeof result === 'boolean' && path.length < 100)
        expect(parseIgnoreRules(text).excludes(path)).toBe(result)
    }),
    { numRuns: 200 },
  )
})
