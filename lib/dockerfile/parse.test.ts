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
  ['', 'file with no instructions'],
  ['FROM a\n\nFOO b', 'dockerfile parse error line 3: unknown instruction: FOO'],
  ['FROM a\nWORKDIR', 'dockerfile parse error line 2: WORKDIR requires exactly one argument'],
  ['RUN <<EOF\na', 'unterminated heredoc'],
])('%j is refused', (text, reason) => {
  expect(() => parseDockerfile(text)).toThrow(reason)
})
