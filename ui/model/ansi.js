/**
 * Parses the ANSI colour and bold codes in a log line. Other escape sequences are left in the text,
 * and the page displays them literally.
 */

const STYLE = /\p{Cc}\[([\d;]*)m/gu
const ESCAPE = '\u001b'
const BASIC_COLOURS = 8

/**
 * Splits a line into parts with the same style. `colour` is one of the eight basic colours.
 * @param {string} line
 */
export function splitStyles(line) {
  /** @type {{ text: string, colour: number | undefined, isBold: boolean }[]} */
  const parts = []
  /** @type {number | undefined} */
  let colour
  let isBold = false
  let from = 0
  for (const match of line.matchAll(STYLE)) {
    if (!match[0].startsWith(ESCAPE)) continue
    parts.push({ text: line.slice(from, match.index), colour, isBold })
    from = match.index + match[0].length
    const codes = (match[1] ?? '').split(';').map(Number)
    for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
      if (code === 0 || code === 39) colour = undefined
      if (code === 0 || code === 1 || code === 22) isBold = code === 1
      if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) colour = code % 10
      if (code !== 38 && code !== 48) continue
      // The ANSI codes 38 and 48 select an extended colour and take arguments. Only the first 16
      // palette colours are used, because the others may be unreadable in the light or the dark
      // theme.
      const [kind, index = 0] = codes.splice(0, codes[0] === 5 ? 2 : 4)
      if (code === 38)
        colour = kind === 5 && index < 2 * BASIC_COLOURS ? index % BASIC_COLOURS : undefined
    }
  }
  parts.push({ text: line.slice(from), colour, isBold })
  return parts.filter(({ text }) => text !== '')
}
