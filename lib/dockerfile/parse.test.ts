/** Tests the Dockerfile parser with real-world Dockerfiles. */
import { expect, test } from 'vitest'
import { parseDockerfile } from './parse.ts'

function read(text: string): readonly (readonly [string, string])[] {
  return parseDockerfile(text).instructions.map(({ name, text: rest }) => [name, rest])
}

test.each<[string, string, readonly (readonly [string, string])[]]>([
  [
    'a byte-order mark and CRLF',
    '\uFEFFfrom a\r\nrun b \\\r\n  c\r\n',
    [
      ['FROM', 'a'],
      ['RUN', 'b   c'],
    ],
  ],
  [
    'comments and empty lines in a continued line',
    'RUN a \\\n# one\n   # two\n\n  && b # c',
    [['RUN', 'a   && b # c']],
  ],
  [
    'another escape character',
    '# escape=`\nRUN a `\n b\\\nRUN c',
    [
      ['RUN', 'a  b\\'],
      ['RUN', 'c'],
    ],
  ],
  ['a directive after a comment is a comment', '# x\n# escape=`\nRUN a \\\nb', [['RUN', 'a b']]],
  [
    'other directives first',
    '# syntax=docker/dockerfile:1\n# escape=`\nRUN a`\nb',
    [['RUN', 'ab']],
  ],
  [
    'two backslashes at the end of a line',
    'RUN a\\\\\nRUN b',
    [
      ['RUN', 'a\\\\'],
      ['RUN', 'b'],
    ],
  ],
  [
    'a directive after an unknown one is a comment',
    '# a=b\n# escape=`\nRUN a\\\nb',
    [['RUN', 'ab']],
  ],
  [
    'no-break spaces between the parts',
    '#\u00A0a\nRUN\u00A0a \\\u00A0\n\u00A0b\u00A0',
    [['RUN', 'a  b']],
  ],
  ['a no-break space in quotes', 'RUN a "b\u00A0c"', [['RUN', 'a "b\u00A0c"']]],
  ['a backslash at the end of the file', 'RUN a \\', [['RUN', 'a']]],
])('%s', (_, text, expected) => {
  expect(read(text)).toEqual(expected)
})

test('flags', () => {
  const { instructions } = parseDockerfile(
    'COPY --from=a --chown="1:2" --link x /y --z\nRUN --mount=type=cache,target=/c a --b',
  )
  expect(instructions).toMatchObject([
    {
      flags: [
        { name: 'from', value: 'a' },
        { name: 'chown', value: '1:2' },
        { name: 'link', value: undefined },
      ],
      text: 'x /y --z',
    },
    { flags: [{ name: 'mount', value: 'type=cache,target=/c' }], text: 'a --b' },
  ])
})

test('here-documents', () => {
  const { instructions } = parseDockerfile(
    'RUN <<EOF\n# kept\necho $A \\\nEOF\nCOPY <<-"one" <<two /to/\n\ta\n\tone\nb\ntwo\nCMD <<x',
  )
  expect(instructions.map(({ documents }) => documents)).toEqual([
    [{ name: 'EOF', content: '# kept\necho $A \\\n', isExpanded: true }],
    [
      { name: 'one', content: 'a\n', isExpanded: false },
      { name: 'two', content: 'b\n', isExpanded: true },
    ],
    [],
  ])
})

test.each([
  ['cat << EOF > /out', ['EOF']],
  ['cat <<- EOF 3<<1', ['EOF', '1']],
  [`cat <<E'N D' << -x <<$A <<\\B`, ['EN D', '-x', '$A', 'B']],
  ['cat <<EOF>/out', ['EOF']],
  [`echo "a <<EOF b" ' <<EOF ' \\<<EOF <<<word <<< word`, []],
  ['echo $(( 1 << 2 )) $((1 <<N)) <<E', ['E']],
  ['a # b << c', []],
])('RUN %s has the here-documents %j', (text, names) => {
  const { instructions } = parseDockerfile([`RUN ${text}`, ...names].join('\n'))

  expect(instructions[0]?.documents.map(({ name }) => name)).toEqual(names)
})

test.each([
  ['# escape=`\n# ESCAPE=`\nFROM a', 'line 2: only one escape'],
  ['CMD ["sleep", 5]', 'line 1: a JSON array can contain only strings'],
  ['CMD [“a”]', 'line 1: the array has typographic quotes'],
  ['FROM a\nCMD ["a",\u00A0"b"]', 'line 2: a no-break space (U+00A0)'],
  ['RUN a \\\n# \u00A0 x\n mkdir b\u202Fc', 'line 3: a no-break space (U+202F)'],
  ['RUN <<E\n# a\u00A0b\nmkdir a\u00A0b\nE', 'line 3: a no-break space'],
  ['COPY --form=a b c', 'line 1: unknown flag: --form'],
  ['ARG --a b', 'unknown flag: --a'],
  ['COPY --from a b c', '--from needs a value'],
  ['COPY --link=yes b c', '--link must be true or false'],
  ['ONBUILD COPY --from=a --from=b c d', '--from is given twice'],
  ['', 'file with no instructions'],
  ['FROM a\n\nFOO b', 'dockerfile parse error line 3: unknown instruction: FOO'],
  ['FROM a\nWORKDIR', 'dockerfile parse error line 2: WORKDIR requires exactly one argument'],
  ['RUN <<EOF\na', 'unterminated heredoc'],
])('%j is refused', (text, reason) => {
  expect(() => parseDockerfile(text)).toThrow(reason)
})
