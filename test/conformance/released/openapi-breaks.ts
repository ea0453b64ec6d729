/** Compares a released OpenAPI document with the current one, and names what can break a client. */

const TEXTS = ['description', 'summary', 'version']

export function listBreaks(released: unknown, current: unknown): readonly string[] {
  return [...listMissing(released, current, ''), ...listDemands(released, current, '')]
}

/**
 * Yields the path of each value in `wanted` that is missing or different in `found`. Human-readable
 * text is not compared, and lists in `found` may have extra elements. A query parameter may accept a
 * higher maximum.
 */
function* listMissing(wanted: unknown, found: unknown, path: string): Generator<string> {
  if (Array.isArray(wanted)) {
    for (const [at, each] of wanted.entries())
      if (findMatches(each, found).length === 0) yield `${path}/${at}`
  } else if (typeof wanted === 'object' && wanted !== null) {
    for (const [key, value] of Object.entries(wanted))
      if (!TEXTS.includes(key) || typeof value !== 'string')
        yield* listMissing(value, readKeyword(found, key), `${path}/${key}`)
  } else if (
    wanted !== found &&
    !(path === 'query/schema/maximum' && Number(found) > Number(wanted))
  )
    yield path
}

/** Yields what the current document demands of released clients or of released daemons. */
function* listDemands(released: unknown, current: unknown, path: string): Generator<string> {
  // Only the daemon's own dashboard reads overview and usage.
  if (typeof released !== 'object' || released === null || /\/(?:overview|usage)$/.test(path))
    return
  const { properties, required = [], parameters = [], operationId } = Object(released)
  const now = Object(current)
  const isRequest = path.includes('/requestBody/')
  // The CLI trusts the types of replies, also if a released daemon sends them.
  for (const name of Array.isArray(now.required) ? now.required : [])
    if (isRequest ? !required.includes(name) : properties && !(name in properties))
      yield `${path}/${name}`
  // The released daemons demanded `version`, although their documents call it optional.
  for (const { name, required } of operationId ? (now.parameters ?? []) : [])
    if (required && name !== 'version' && findMatches({ name, required }, parameters).length === 0)
      yield `${path}/parameters/${name}`
  for (const [key, value] of Object.entries(released)) {
    const found = readKeyword(current, key)
    if (key === 'oneOf' || key === 'anyOf')
      yield* listFormBreaks(value, Array.isArray(found) ? found : [], `${path}/${key}`)
    else yield* listDemands(value, found, `${path}/${key}`)
  }
}

/** A released client tells the forms of a reply apart by their required fields, and knows no others. */
function* listFormBreaks(
  released: readonly unknown[],
  current: readonly unknown[],
  path: string,
): Generator<string> {
  for (const [at, form] of current.entries()) {
    const names = Object.keys(Object(form).properties ?? {})
    const [known, ...others] = released.filter((each) =>
      (Object(each).required ?? []).every((name: string) => names.includes(name)),
    )
    if (known === undefined || others.length > 0) yield `${path}/${at}`
    else yield* listDemands(known, form, `${path}/${at}`)
  }
}

function findMatches(wanted: unknown, list: unknown): readonly unknown[] {
  return (Array.isArray(list) ? list : []).filter(
    (each) => [...listMissing(wanted, each, Object(wanted).in ?? '')].length === 0,
  )
}

/** JSON Schema allows other fields by default. `listFormBreaks` checks what `oneOf` adds to `anyOf`. */
function readKeyword(schema: unknown, key: string): unknown {
  const { [key]: value, anyOf } = Object(schema)
  if (key === 'additionalProperties') return value ?? true
  return key === 'oneOf' ? (value ?? anyOf) : value
}
