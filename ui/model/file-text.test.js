/** Tests which encodings of a chosen file are read. */
import { expect, test } from 'vitest'
import { findFileText } from './file-text.js'

test.each([
  [[0xef, 0xbb, 0xbf, 0xc3, 0xa4], 'ä'],
  [[0xff, 0xfe, 0xe4, 0], 'ä'],
  [[0xfe, 0xff, 0, 0xe4], 'ä'],
  [[0x70, 0xe4, 0x73], undefined],
])('the bytes %j have the text %s', (bytes, text) => {
  expect(findFileText(new Uint8Array(bytes))).toBe(text)
})
