/** Writes the references of commands and daemon settings from the same data as `--help`. */
import { daemonCommand } from '../../cli/command/daemon.ts'
import {
  type CommandSpec,
  type FlagSpec,
  JSON_FLAG,
  type Loaded,
  nameOfFlag,
} from '../../cli/command.ts'
import { HOST_OPTIONS } from '../../cli/host-options.ts'
import { formatCode, formatPage, formatTable, formatText, type Pages } from '../markdown.ts'

/** Returns an overview, a page for each command with subcommands, and one page for the others. */
export function formatCommands(tree: readonly Loaded[]): Pages {
  const singles = tree.filter(({ isGroup }) => !isGroup).flatMap(({ commands }) => commands)
  const pages = new Map([
    ['commands.md', formatOverview(tree)],
    [
      'commands/top-level.md',
      formatPage(
        'Top-level commands',
        singles.flatMap((spec) => formatCommand('tsswarm', spec)),
      ),
    ],
  ])
  for (const { entry, commands } of tree.filter(({ isGroup }) => isGroup)) {
    const name = `tsswarm ${entry.name}`
    const sections = commands.flatMap((spec) => formatCommand(name, spec))
    pages.set(
      `commands/${entry.name}.md`,
      formatPage(name, [`${formatText(entry.summary)}.`, ...sections]),
    )
  }
  return pages
}

export function formatSettings(): string {
  const rows = daemonCommand.flags
    .filter(({ flags }) => !['config', 'rebuild'].includes(nameOfFlag(flags)))
    .map(({ flags, help, isList }) => [
      formatCode(nameOfFlag(flags)),
      `${isList ? 'list of ' : ''}${formatCode(/<([^<>]+)>/.exec(flags)?.[1] ?? 'true')}`,
      formatText(help),
    ])
  return formatPage('Settings of the daemon', [
    'Each setting is a key of `/etc/tsswarm/daemon.json`, and a flag of `tsswarm daemon`. [Configure the daemon](../settings.md) explains how to change them. `--config` and `--rebuild` exist only as [flags](commands/top-level.md#tsswarm-daemon).',
    formatTable(['setting', 'value', 'meaning'], rows),
  ])
}

function formatOverview(tree: readonly Loaded[]): string {
  const rowOf = ({ entry: { name, summary }, isGroup }: Loaded): readonly string[] => {
    const target = isGroup ? `${name}.md` : `top-level.md#tsswarm-${name}`
    return [`[${formatCode(name)}](commands/${target})`, formatText(summary)]
  }
  return formatPage('Commands', [
    '[The `tsswarm` command](../cli.md) explains connections, output and exit codes.',
    ...[...Map.groupBy(tree, ({ entry }) => entry.group)].flatMap(([group, own]) => [
      `## ${group}`,
      formatTable(['command', 'purpose'], own.map(rowOf)),
    ]),
    '## Flags of all commands',
    'Put `--json` after the command, and the others before it.',
    formatFlags([JSON_FLAG, ...HOST_OPTIONS.map(([flags, help]) => ({ flags, help }))]),
  ])
}

function formatCommand(parent: string, spec: CommandSpec): readonly string[] {
  const { name, summary, args, aliases = [], flags, examples } = spec
  return [
    `## ${parent} ${name}`,
    `${formatText(summary)}.`,
    `Usage: ${formatCode(`${parent} ${name} [options] ${args}`.trim())}`,
    aliases.length === 0 ? '' : `Aliases: ${aliases.map(formatCode).join(', ')}`,
    examples.length === 0 ? '' : ['```sh', ...examples, '```'].join('\n'),
    ...[...Map.groupBy(flags, ({ group }) => group)].flatMap(([group, own], at) => [
      group || at > 0 ? `**${group ?? 'Other flags'}**` : '',
      formatFlags(own),
    ]),
  ]
}

function formatFlags(specs: readonly FlagSpec[]): string {
  const rows = specs.map(({ flags, help, isList }) => [
    formatCode(flags),
    formatText(isList ? `${help} (may be repeated)` : help),
  ])
  return formatTable(['flag', 'meaning'], rows)
}
