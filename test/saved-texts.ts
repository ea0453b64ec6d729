/**
 * Encodes a text in the character encodings and line endings that editors commonly use. tsswarm
 * must read all of these forms alike.
 */

/**
 * Returns the text in several encodings and line ending styles, as `[description, bytes]` pairs.
 */
export function savedForms(text: string): readonly (readonly [string, Uint8Array])[] {
  const encode = (written: string): Uint8Array => new TextEncoder().encode(written)
  return [
    ['UTF-8', encode(text)],
    ['UTF-8 with a byte-order mark', encode(`\uFEFF${text}`)],
    ['UTF-16, little endian', encodeUtf16(`\uFEFF${text}`, true)],
    ['UTF-16, big endian', encodeUtf16(`\uFEFF${text}`, false)],
    ['line ends of Windows', encode(text.replaceAll('\n', '\r\n'))],
    ['line ends of old Macs', encode(text.replaceAll('\n', '\r'))],
  ]
}

function encodeUtf16(text: string, isLittle: boolean): Uint8Array {
  const bytes = new Uint8Array(text.length * 2)
  const view = new DataView(bytes.buffer)
  for (let at = 0; at < text.length; at++) view.setUint16(at * 2, text.charCodeAt(at), isLittle)
  return bytes
}
