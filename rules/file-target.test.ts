/** Tests where a secret or config is mounted in a container. */
import { expect, test } from 'vitest'
import { type FileKind, locateFile } from './file-target.ts'

test.each<[FileKind, string, string]>([
  ['secret', 'password', '/run/secrets/password'],
  ['secret', 'db/password', '/run/secrets/db/password'],
  ['secret', '/etc/password', '/etc/password'],
  ['secret', '../password', '/run/password'],
  ['config', 'nginx.conf', '/nginx.conf'],
  ['config', '/etc//nginx/./nginx.conf', '/etc/nginx/nginx.conf'],
  ['config', '../../etc/passwd', '/etc/passwd'],
  ['config', '/a/..', '/'],
])('a %s for "%s" is %s', (kind, target, path) => {
  expect(locateFile(kind, { target })).toBe(path)
})
