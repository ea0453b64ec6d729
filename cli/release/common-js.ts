/**
 * Converts one of our ES modules to CommonJS, which Node.js loads faster and keeps in less memory.
 * Every statement stays on its line, so stack traces match the sources.
 *
 * The conversion is this short because our code has no import cycles and exports only constants,
 * functions and classes, each at its declaration. Any other export is refused.
 */
import { type Import, parse } from 'es-module-lexer'

type Edit = { readonly start: number; readonly end: number; readonly text: string }

const META_FIELDS: Readonly<Record<string, string>> = {
  url: "require('node:url').pathToFileURL(__filename).href",
  filename: '__filename',
  dirname: '__dirname',
  main: '(require.main === module)',
}

/** `source` must be JavaScript. Only a module without exports may use `await` at its top level. */
export function toCommonJs(source: string): string {
  const [imports, listed] = parse(source)
  const exports = listed.filter((each) => each.type !== 'reexport-all')
  const edits = [
    ...imports.map((each) => convertImport(source, each)),
    ...exports.map(({ exportStart: start, name }): Edit => {
      if (
        !/^export +(?:const \w|function|async function|class)/.test(source.slice(start, start + 30))
      )
        throw new Error(`${name} must be exported where it is declared, and must not change`)
      return { start, end: start + 'export'.length, text: ' '.repeat('export'.length) }
    }),
  ].sort((a, b) => a.start - b.start)
  let body = ''
  let at = 0
  for (const { start, end, text } of edits) {
    body += source.slice(at, start) + text
    at = end
  }
  body += source.slice(at)
  if (exports.length > 0)
    return `'use strict';${body}\nmodule.exports = { ${exports.map(({ name }) => name).join(', ')} }\n`
  return /\bawait\b/.test(body)
    ? `'use strict';(async () => {${body}\n})()\n`
    : `'use strict';${body}`
}

function convertImport(source: string, found: Import): Edit {
  const { importStart: start, importEnd: end } = found
  if (found.type === 'import-meta') {
    const [whole = '', field = ''] = /^\.(\w+)/.exec(source.slice(end, end + 20)) ?? []
    const text = META_FIELDS[field]
    if (text === undefined) throw new Error(`import.meta.${field} has no equivalent in CommonJS`)
    return { start, end: end + whole.length, text }
  }
  const name = found.type === 'dynamic' && found.glob ? undefined : found.specifier
  if (name === undefined) throw new Error('the argument of import() must be a string literal')
  const statement = source.slice(start, end)
  const lineBreaks = statement.replace(/[^\n]/g, '')
  const load = `require(${JSON.stringify(name)})`
  if (found.type === 'dynamic')
    return { start, end, text: `Promise.resolve().then(() => ${load}${lineBreaks})` }
  const [, whole, names] = /^import +(?:(?:\* as )?(\w+),? +)?(\{[^}]*\})?/.exec(statement) ?? []
  if (!statement.startsWith('import')) throw new Error(`${name} must not be exported again`)
  // The libraries whose default export we import are CommonJS, so that export is the whole module.
  const targets = [whole, names?.replace(/\s+/g, ' ').replaceAll(' as ', ': ')].filter(Boolean)
  const text = targets.map((target) => `const ${target} = ${load};`).join(' ') || `${load};`
  return { start, end, text: text + lineBreaks }
}
