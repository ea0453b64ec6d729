/**
 * Generates man pages in man(7) format from the same data as `--help`. There is one page for the
 * program, and one for each group and command (`man tsswarm-service-create`). `main.ts` writes the
 * files.
 */
import { type CommandSpec, type FlagSpec, JSON_FLAG, type Loaded } from '../command.ts'
import { HOST_OPTIONS } from '../host-options.ts'

export type Page = { readonly name: string; readonly text: string }

/** Returns all man pages, which go in manual section 1. `version` appears in their footers. */
export function writePages(tree: readonly Loaded[], version: string): readonly Page[] {
  const groups = tree.filter(({ isGroup }) => isGroup)
  return [
    programPage(tree, version),
    ...groups.map((group) => groupPage(group, version)),
    ...tree.flatMap(({ entry, isGroup, commands }) =>
      commands.map((spec) =>
        commandPage(['tsswarm', ...(isGroup ? [entry.name] : []), spec.name], spec, version),
      ),
    ),
  ]
}

function programPage(tree: readonly Loaded[], version: string): Page {
  const flags = HOST_OPTIONS.map(([spelling, help]) => ({ flags: spelling, help }))
  return pageOf('tsswarm', version, [
    ...nameSection('tsswarm', 'run services on a swarm of container hosts'),
    ...['.SH SYNOPSIS', '.B tsswarm', escapeText('[options] <command>')],
    ...flagSection(flags),
    '.SH COMMANDS',
    ...listGroups(
      tree.map(({ entry }) => entry),
      (entry) => itemOf(entry.name, entry.summary),
    ),
    ...seeAlso(tree.map(({ entry }) => `tsswarm-${entry.name}`)),
  ])
}

function groupPage({ entry, commands }: Loaded, version: string): Page {
  const name = `tsswarm-${entry.name}`
  return pageOf(name, version, [
    ...nameSection(name, entry.summary),
    ...['.SH SYNOPSIS', `.B tsswarm ${entry.name}`, escapeText('<command>')],
    '.SH COMMANDS',
    ...listGroups(commands, (spec) => itemOf(spec.name, spec.summary)),
    ...seeAlso(['tsswarm', ...commands.map((spec) => `${name}-${spec.name.replace(' ', '-')}`)]),
  ])
}

function commandPage(path: readonly string[], spec: CommandSpec, version: string): Page {
  const name = path.join('-').replace(' ', '-')
  return pageOf(name, version, [
    ...nameSection(name, spec.summary),
    ...['.SH SYNOPSIS', `.B ${escapeText(path.join(' '))}`, escapeText(`[options] ${spec.args}`)],
    ...flagSection([...spec.flags, JSON_FLAG]),
    ...['.SH EXAMPLES', '.EX', ...spec.examples.map(escapeText), '.EE'],
    ...seeAlso([path.slice(0, -1).join('-')]),
  ])
}

function pageOf(name: string, version: string, lines: readonly string[]): Page {
  const title = `.TH ${escapeText(name.toUpperCase())} 1 "" "tsswarm ${version}" "tsswarm"`
  return { name: `${name}.1`, text: `${[title, ...lines].join('\n')}\n` }
}

function nameSection(name: string, summary: string): readonly string[] {
  return ['.SH NAME', `${escapeText(name)} \\- ${escapeText(summary)}`]
}

function flagSection(flags: readonly FlagSpec[]): readonly string[] {
  return [
    '.SH OPTIONS',
    ...listGroups(flags, ({ flags: spelling, help, isList }) =>
      itemOf(spelling, isList ? `${help} (may be repeated)` : help),
    ),
  ]
}

function listGroups<T extends { readonly group?: string }>(
  items: readonly T[],
  format: (item: T) => readonly string[],
): readonly string[] {
  const groups = Map.groupBy(items, ({ group }) => group ?? 'General')
  return [...groups].flatMap(([title, own]) => [
    ...(groups.size > 1 ? [`.SS ${escapeText(title)}`] : []),
    ...own.flatMap(format),
  ])
}

function itemOf(name: string, text: string): readonly string[] {
  return ['.TP', `.B ${escapeText(name)}`, escapeText(text)]
}

function seeAlso(names: readonly string[]): readonly string[] {
  return ['.SH SEE ALSO', names.map((name) => `\\fB${escapeText(name)}\\fR(1)`).join(',\n')]
}

/**
 * Escapes the characters that roff interprets. Dashes are written as minus signs, so that users can
 * copy command lines from the page.
 */
function escapeText(text: string): string {
  return text
    .replaceAll('\\', '\\(rs')
    .replaceAll('-', '\\-')
    .replaceAll("'", '\\(aq')
    .replaceAll('`', '\\(ga')
    .replace(/^\./, '\\&.')
    .replaceAll(/[^\x20-\x7e]/gu, (letter) => `\\[u${hexOf(letter)}]`)
}

function hexOf(letter: string): string {
  return (letter.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')
}
