/** Compares the hashes with those of `openssl passwd -5`. */
import { expect, test } from 'vitest'
import { hashPassword } from './password-hash.ts'

test.each([
  ['Hello world!', '$5$saltstring$5B8vYYiY.CVt1RlTTf8KbXBH3hsxY/GNooZaBBGWEc5'],
  ['0123456789abcdefghijklmno', '$5$abcdefgh12345678$.jebu6LL0ty7HDt9ZuMWpgA//ovM1T2YCK6wogJzAT0'],
  ['x'.repeat(40), '$5$s$Wbm4N3S9ArYHDVrR3v4S2fN2c6tEDQbCSMZbwjsTL9D'],
])('the password %s gets the hash of crypt(3)', (password, hash) => {
  expect(hashPassword(password, hash.split('$')[2] ?? '')).toBe(hash)
})
