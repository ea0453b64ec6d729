/** Tests the paths of a project on Windows. */
import { expect, test } from 'vitest'
import { joinPath } from './host-path.ts'

test.each([
  ['C:/app', '.\\conf\\a.env', 'C:/app/conf/a.env'],
  ['C:/app', 'D:\\other\\compose.yaml', 'D:/other/compose.yaml'],
  ['C:', '.env', 'C:/.env'],
  ['\\\\host/share/app', '../a', '\\\\host/share/a'],
  ['/app', 'a\\b', '/app/a\\b'],
])('joinPath(%s, %s) is %s', (folder, path, joined) => {
  expect(joinPath(folder, path)).toBe(joined)
})
