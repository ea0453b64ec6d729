/** Writes values in the syntax of HAProxy's configuration, so that they cannot mean anything else. */
import { formatSubnet, getSubnet } from '../../lib/cidr.ts'

/** HAProxy reads at most 64 words in a line. */
const WORDS_MAX = 50

/** Returns the text as one word. Every byte that could have a meaning is written in hexadecimal. */
export function quote(text: string): string {
  const hex = (found: string): string => Buffer.from(found).toString('hex').replace(/../g, '\\x$&')
  return `"${text.replace(/[^\w./:=@+-]+/g, hex)}"`
}

/** Returns the text as one word for a place where `%` starts an expression, such as a header. */
export function quoteFormat(text: string): string {
  return quote(text.replaceAll('%', '%%'))
}

/** Returns the lines of an ACL that matches the clients in these subnets. */
export function formatClients(name: string, subnets: readonly string[]): readonly string[] {
  const words = subnets.map((subnet) => formatSubnet(getSubnet(subnet)))
  return splitList(words, WORDS_MAX).map((some) => `acl ${name} src ${some.join(' ')}`)
}

/** Returns a rule's action that answers with a line of plain text. */
export function formatAnswer(status: number, text: string): string {
  return `return status ${status} content-type text/plain string ${quote(`${text}\n`)}`
}

export function formatSection(head: string, lines: readonly string[]): string {
  return `${head}\n${lines.map((line) => `  ${line}\n`).join('')}`
}

/** Returns the lines if the condition holds, and no lines otherwise. */
export function when(isWanted: boolean, ...lines: readonly string[]): readonly string[] {
  return isWanted ? lines : []
}

/** Returns lines that only an HAProxy older than `version` reads. */
export function whenBefore(version: string, ...lines: readonly string[]): readonly string[] {
  return [`.if version_before(${version})`, ...lines, '.endif']
}

export function splitList<T>(list: readonly T[], length: number): readonly (readonly T[])[] {
  return Array.from({ length: Math.ceil(list.length / length) }, (_, at) =>
    list.slice(at * length, (at + 1) * length),
  )
}
