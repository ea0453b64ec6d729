/** Decodes a file that the user has chosen in a form. */

/**
 * Returns the text of a file in UTF-8, or in UTF-16 as PowerShell writes it. Other encodings have no
 * result, because a guess would silently change a password.
 * @param {Uint8Array} bytes
 */
export function findFileText(bytes) {
  const encoding = bytes[0] === 0xff ? 'utf-16le' : bytes[0] === 0xfe ? 'utf-16be' : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return undefined
  }
}
