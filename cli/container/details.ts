/** The commands that read one thing of a container: its ports, changes, files or exit code. */
import { SwarmError } from '../../lib/errors.ts'
import { listAt, numberAt, objectAt, textAt } from '../../lib/json/json.ts'
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { downloadArchive, OUTPUT_FLAG } from '../image/archive.ts'
import { compareNatural } from '../text/table.ts'
import { usageError } from '../usage-error.ts'
import { findContainerPath } from './change-state.ts'
import { getExitCode } from './foreground.ts'

/** The letters for a changed, an added and a deleted file, by the API's number. */
const CHANGE_KINDS = ['C', 'A', 'D']

const portCommand: CommandSpec = {
  name: 'port',
  summary: "List a container's published ports",
  args: '<container> [port]',
  flags: [],
  examples: ['tsswarm port web', 'tsswarm port dns 53/udp'],
  run: listPorts,
}

async function listPorts({ args, flags, world, client }: Invocation): Promise<void> {
  const [ref, given] = args
  if (given !== undefined && !/^\d+(?:\/(?:tcp|udp|sctp))?$/.test(given))
    throw usageError(`invalid port "${given}": use PORT or PORT/PROTOCOL, such as 53/udp`)
  const wanted = given === undefined || given.includes('/') ? given : `${given}/tcp`
  const container = await client.get(`${await findContainerPath(client, ref)}/json`)
  const ports = Object.entries(objectAt(container, 'NetworkSettings', 'Ports'))
    .filter(([port, bindings]) => port === (wanted ?? port) && listAt(bindings).length > 0)
    .toSorted(([a], [b]) => compareNatural(a, b))
  if (wanted !== undefined && ports.length === 0)
    throw new SwarmError('not-found', `${ref} does not publish port ${wanted}`)
  if (flags.has('json')) return world.print(JSON.stringify(Object.fromEntries(ports)))
  for (const [port, bindings] of ports)
    for (const binding of listAt(bindings)) {
      const host = textAt(binding, 'HostIp')
      const address = `${host.includes(':') ? `[${host}]` : host}:${textAt(binding, 'HostPort')}`
      world.print(wanted === undefined ? `${port} -> ${address}` : address)
    }
}

const diffCommand: CommandSpec = {
  name: 'diff',
  summary: 'List the files that a container has changed',
  args: '<container>',
  flags: [],
  examples: ['tsswarm diff web'],
  run: async ({ args, flags, world, client }) => {
    const changes = listAt(await client.get(`${await findContainerPath(client, args[0])}/changes`))
    if (flags.has('json')) return world.print(JSON.stringify(changes))
    for (const change of changes)
      world.print(`${CHANGE_KINDS[numberAt(change, 'Kind')]} ${textAt(change, 'Path')}`)
  },
}

const exportCommand: CommandSpec = {
  name: 'export',
  summary: "Save a container's files to an archive",
  args: '<container>',
  flags: [OUTPUT_FLAG],
  examples: ['tsswarm export -o web.tar web', 'tsswarm export web | tar t'],
  run: async (invocation) => {
    const path = await findContainerPath(invocation.client, invocation.args[0])
    await downloadArchive(invocation, `${path}/export`)
  },
}

const waitCommand: CommandSpec = {
  name: 'wait',
  summary: 'Wait until containers stop, and print their exit codes',
  args: '<container...>',
  flags: [],
  examples: ['tsswarm wait migration'],
  run: ({ args, flags, world, client }) =>
    forEachArgument(args, async (ref) => {
      const reply = await client.post(`${await findContainerPath(client, ref)}/wait`, {})
      const StatusCode = getExitCode(reply)
      world.print(
        flags.has('json') ? JSON.stringify({ Name: ref, StatusCode }) : String(StatusCode),
      )
    }),
}

export const detailCommands: readonly CommandSpec[] = [
  portCommand,
  diffCommand,
  exportCommand,
  waitCommand,
]
