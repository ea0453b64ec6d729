/**
 * Tests that each of Docker's swarm commands and flags either exists with the same spelling, or is
 * refused with a reason that docs/cli.md lists.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { DOCKER_FLAGS as DOCKER } from '../test/docker/reference.ts'
import { type CommandSpec, nameOfFlag } from './command.ts'
import { loadAll } from './command-list.ts'
import { REFUSED_COMMANDS } from './usage-hint.ts'

const ALIASES: Readonly<Record<string, string>> = { deploy: 'up', ls: 'list', rm: 'remove' }

/**
 * Top-level aliases of other commands, such as `init` for `swarm init`. The table of unsupported
 * Docker flags omits these aliases, because their rows would repeat those of the original commands.
 */
const SHORTCUTS = [
  'init',
  'images',
  'pull',
  'push',
  'rmi',
  'cp',
  'create',
  'history',
  'save',
  'load',
]

const specs = new Map<string, CommandSpec>()
for (const { entry, isGroup, commands } of await loadAll())
  for (const spec of commands) specs.set(isGroup ? `${entry.name} ${spec.name}` : spec.name, spec)

describe("Docker's", () => {
  test.each(Object.entries(DOCKER))(
    '%s has all its flags supported or explicitly refused',
    (command, flags) => {
      const spec = specs.get(command)
      if (spec === undefined) {
        expect(REFUSED_COMMANDS[command]).toBeDefined()
        return
      }
      const known = new Map(spec.flags.map((flag) => [nameOfFlag(flag.flags), flag.flags]))
      const missing = flags.split(' ').filter((text) => {
        const [name = '', short] = text.split('/').reverse()
        const isHere = known.get(name)?.startsWith(short === undefined ? '--' : `-${short}, --`)
        return name !== '' && !isHere && spec.refused?.[name] === undefined
      })

      expect(missing).toEqual([])
      expect(spec.aliases?.[0]).toBe(ALIASES[spec.name])
    },
  )

  test('supported flags are not listed as refused', () => {
    for (const [command, spec] of specs)
      for (const name of Object.keys(spec.refused ?? {}))
        expect([command, spec.flags.filter((flag) => nameOfFlag(flag.flags) === name)]).toEqual([
          command,
          [],
        ])
  })

  test('docs/cli.md lists refused flags and commands with the reason', () => {
    const page = readFileSync(join(import.meta.dirname, '..', 'docs', 'cli.md'), 'utf8')
    const shown = [...page.matchAll(/^\| `([a-z -]+)` \| (all|`-.*`) \| (.+) \|$/gm)]

    expect(shown.map(([row]) => row).sort()).toEqual([...listRefused()].sort())
  })
})

/**
 * Returns the expected rows of the table in docs/cli.md: each command's unsupported flags, grouped
 * by reason.
 */
function* listRefused(): Generator<string> {
  for (const [command, { refused = {} }] of specs)
    for (const reason of new Set(Object.values(refused))) {
      const flags = Object.keys(refused).filter(
        (name) => refused[name] === reason && !name.startsWith('-'),
      )
      if (!SHORTCUTS.includes(command) && !command.startsWith('container '))
        yield `| \`${command}\` | ${flags.map((name) => `\`--${name}\``).join(', ')} | ${reason} |`
    }
  for (const [command, reason] of Object.entries(REFUSED_COMMANDS))
    yield `| \`${command}\` | all | ${reason} |`
}
