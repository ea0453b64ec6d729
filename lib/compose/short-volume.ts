/** Parses mounts in the short form, such as `./data:/var/lib/data:ro`. */

import { PROPAGATIONS } from '../docker/propagation.ts'
import { cleanPath } from './host-path.ts'
import {
  type Node,
  newMap,
  newValue,
  newValueMap,
  type Path,
  refuseNode,
  type ValueNode,
} from './node.ts'

type Options = {
  isReadOnly: boolean
  isWithoutCopy: boolean
  propagation?: string
  selinux?: string
}

/**
 * Converts the short form of a mount in a Compose file, such as `data:/var/lib/data:ro`, to the
 * long form.
 */
export function parseVolume(item: ValueNode, path: Path): Node {
  const text = item.text
  const parts = splitVolume(text)
  if (text === '' || parts.some((part) => part === ''))
    throw refuseNode(item, path, `invalid mount "${text}": a part between colons is empty`)
  if (parts.length > 3) throw refuseNode(item, path, `invalid mount "${text}": too many colons`)
  const [first = '', second, third] = parts
  const [source, target] = second === undefined ? [undefined, first] : [first, second]
  return toLongForm(item, source, target, parseOptions(third ?? ''))
}

function toLongForm(
  { place, origin }: ValueNode,
  source: string | undefined,
  target: string,
  options: Options,
): Node {
  const isBind = source !== undefined && isHostPath(source)
  const { propagation, selinux } = options
  // As in Docker, the short form creates the source folder if it does not exist.
  const bind = newValueMap({ propagation, selinux, create_host_path: true }, place)
  const volume = newValueMap(options.isWithoutCopy ? { nocopy: true } : {}, place)
  return newMap(
    [
      ['type', newValue(isBind ? 'bind' : 'volume', place)],
      ...(source === undefined
        ? []
        : [['source', { ...newValue(source, place), origin }] as const]),
      ['target', newValue(cleanPath(target), place)],
      ...(options.isReadOnly ? [['read_only', newValue(true, place)] as const] : []),
      isBind ? ['bind', bind] : ['volume', volume],
    ],
    place,
  )
}

/** Splits the text at colons, except after a Windows drive letter or inside a variable. */
function splitVolume(text: string): readonly string[] {
  if (text.length <= 2) return [text]
  const parts = ['']
  for (const character of text) {
    const last = parts.at(-1) ?? ''
    if (character === ':' && !/^[A-Za-z]$/.test(last)) parts.push('')
    else parts[parts.length - 1] = last + character
  }
  return parts
}

function isHostPath(source: string): boolean {
  return /^(?:[./~]|\\\\|[A-Za-z]:)/.test(source)
}

/** Parses the options after the last colon. Unknown options are ignored, as in Docker Compose. */
function parseOptions(text: string): Options {
  const options: Options = { isReadOnly: false, isWithoutCopy: false }
  for (const option of text.split(',')) {
    if (option === 'ro') options.isReadOnly = true
    else if (option === 'rw') options.isReadOnly = false
    else if (option === 'nocopy') options.isWithoutCopy = true
    else if (option === 'z' || option === 'Z') options.selinux = option
    else if (PROPAGATIONS.some((each) => each === option)) options.propagation = option
  }
  return options
}
