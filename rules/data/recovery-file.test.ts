/** Tests the format of the recovery file, also as editors and password managers give it back. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeText } from '../../lib/text-file.ts'
import { formatRecoveryFile, parseRecoveryFile } from './recovery-file.ts'

const RECOVERY = {
  swarmId: 'swarm1',
  context: 'shop',
  repository: 's3:s3.example.com/shop/swarm',
  password: 'top # secret',
  credentials: 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY="a/b+c"\n',
}
const TEXT = formatRecoveryFile(RECOVERY)

test('a file of the first format stays readable', () => {
  const text = 'tsswarm-recovery-file: 1\nswarm: s\nrepository: /b\npassword: "a\\nb"\nend'

  expect(parseRecoveryFile(text, 'f')).toEqual({
    swarmId: 's',
    context: '',
    repository: '/b',
    password: 'a\nb',
    credentials: '',
  })
})

test('any password comes back as it was', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', minLength: 1 }), (password) => {
      const text = decodeText(Buffer.from(formatRecoveryFile({ ...RECOVERY, password })), 'f')

      expect(parseRecoveryFile(text, 'f').password).toBe(password)
    }),
    { numRuns: 100 },
  )
})

test('curly quotes are straightened in any value, and those of the original are kept', () => {
  const recovery = { ...RECOVERY, password: " it's \u201Cmine\u201D" }
  const edited = formatRecoveryFile(recovery).replaceAll('"', '\u201D').replaceAll("'", '\u2019')

  expect(parseRecoveryFile(edited, 'f')).toEqual(recovery)
})

test.each([
  ['CRLF and a byte-order mark', Buffer.from(`\uFEFF${TEXT.replaceAll('\n', '\r\n')}`)],
  ['UTF-16', Buffer.from(`\uFEFF${TEXT}`, 'utf16le')],
  ['curly quotes', Buffer.from(TEXT.replace(/"(.*)"/g, '\u201C$1\u201D'))],
  ['German quotes', Buffer.from(TEXT.replace(/"(.*)"/g, '\u201E$1\u201C'))],
  ['spaces and empty lines', Buffer.from(TEXT.replaceAll('\n', '  \n\n  '))],
])('a file with %s is read', (_what, bytes) => {
  expect(parseRecoveryFile(decodeText(bytes, 'f'), 'f')).toEqual(RECOVERY)
})

test.each([
  ['is not a recovery file', 'AWS_ACCESS_KEY_ID=secret'],
  ['is not a recovery file', ''],
  ['use a newer version', TEXT.replace('file: 1', 'file: 2')],
  ['its last line is not "end"', TEXT.slice(0, -12)],
  ['line 10 is not of the form', TEXT.replace('# secret', '\nsecret')],
  ['line 9 has a no-break space', TEXT.replace('# secret', '#\u00A0secret')],
  ['line 9 has a dash or an ellipsis', TEXT.replace('# secret', '\u2014secret')],
  ['lacks the line "password"', TEXT.replace(/^password.*/m, '')],
  ['lacks the lines "keys"', TEXT.replace(/^keys.*/gm, '')],
  ['two lines "swarm"', TEXT.replace('context:', 'swarm:')],
  ['its repository is not', TEXT.replace('s3:s3', 'ftp:secret')],
])('a file is refused without being quoted: %s', (message, text) => {
  expect(() => parseRecoveryFile(text, 'f')).toThrow(message)
  expect(() => parseRecoveryFile(text, 'f')).not.toThrow('secret')
})
