/** Tests the values of `COPY --chmod`. */
import { expect, test } from 'vitest'
import { parseModeChange } from './file-mode.ts'

test.each([
  ['00750', '4644', '750', '750'],
  ['+x', '644', '755', '755'],
  ['+w', '444', '666', '666'],
  ['u=rwX,go=rX', '600', '644', '755'],
  ['a=r,u+w,a+X', '700', '755', '755'],
  ['g=u,o-rwx', '745', '770', '770'],
  ['u+s-w,+t', '755', '5555', '5555'],
  ['g=', '2775', '705', '705'],
])('%s changes %s to %s for a file, and to %s for a folder', (text, mode, ...expected) => {
  const { apply } = parseModeChange(text)

  expect(
    [false, true].map((isFolder) => apply(Number.parseInt(mode, 8), isFolder).toString(8)),
  ).toEqual(expected)
})

test.each(['888', '17777', 'x', 'u', 'u+x,', 'rwxr-xr-x'])('%s is refused', (text) => {
  expect(() => parseModeChange(text)).toThrow('invalid chmod parameter')
})
