/** Reads the text of an env file whose variables a stack is to store. */
import { Budget } from '../../lib/compose/budget.ts'
import { parseDotenv, parseRawVariables } from '../../lib/compose/dotenv.ts'
import { refusal } from '../../lib/errors.ts'
import { decodeText } from '../../lib/text-file.ts'

const TEXT_BYTES_MAX = 256 * 1024
const FILE = 'the env file'

/**
 * Returns the variables. A value can refer to those above it, and to `earlier` ones. Any other
 * reference is refused, because it is usually a `$` in a password, which would be cut short.
 */
export function parseEnvText(
  text: string,
  { isRaw, earlier }: { readonly isRaw: boolean; readonly earlier: ReadonlyMap<string, string> },
): ReadonlyMap<string, string> {
  const bytes = new TextEncoder().encode(text)
  if (bytes.length > TEXT_BYTES_MAX)
    throw refusal(`${FILE} is larger than ${TEXT_BYTES_MAX / 1024} KiB: use a secret or a config`)
  const found = (isRaw ? parseRawVariables : parseDotenv)(decodeText(bytes, FILE), {
    file: FILE,
    lookup: () => undefined,
    needsValues: true,
    earlier,
    budget: new Budget(4 * TEXT_BYTES_MAX),
    onMissing: () => {
      throw refusal(
        'the value refers to a variable that is not set: set that one first, or put the value in single quotes',
      )
    },
  })
  if (found.size === 0) throw refusal(`${FILE} has no variables: write lines such as NAME=value`)
  return found
}
