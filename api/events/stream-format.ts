/** Chooses the format of an event stream from the client's `Accept` header. */

/** In this format (RFC 7464), a record separator comes before each line. */
const SEQUENCE = 'application/json-seq'
const TYPES = ['application/jsonl', 'application/x-ndjson', SEQUENCE]

/** Returns the media type that the client prefers, or plain JSON if it names none of the others. */
export function chooseStreamType(accept: string): string {
  const offers = accept
    .toLowerCase()
    .split(',')
    .map((offer) => {
      const [type = '', ...parameters] = offer.split(';').map((part) => part.trim())
      return {
        type,
        weight: Number(parameters.find((each) => each.startsWith('q='))?.slice(2) ?? 1),
      }
    })
  const known = offers.filter(({ type, weight }) => TYPES.includes(type) && weight > 0)
  return known.toSorted((a, b) => b.weight - a.weight)[0]?.type ?? 'application/json'
}

/** Encodes lines of JSON, each with its line break, for a stream of the given media type. */
export function encodeRecords(lines: readonly string[], type: string): Uint8Array {
  return Buffer.from(lines.map((line) => (type === SEQUENCE ? `\x1e${line}` : line)).join(''))
}
