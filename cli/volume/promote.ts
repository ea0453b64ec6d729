/** `volume promote` shows what a switch to a standby loses, and then asks for that very switch. */
import { SwarmError } from '../../lib/errors.ts'
import { at, flagAt, type Json, listAt, numberAt, textAt, textsAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { confirmIfInteractive } from '../confirm.ts'
import { getNodeId, getVolume } from './calls.ts'
import { formatBound, formatSpan } from './phrases.ts'
import { runOperation } from './wait.ts'

export async function promote(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const [name = '', ref] = args
  const volume = await getVolume(client, name)
  const others = await Promise.all(textsAt(volume, 'Group').map((each) => getVolume(client, each)))
  const homeOf = (each: Json): string => textAt(each, 'Home', 'NodeID')
  const group = [volume, ...others.filter((each) => homeOf(each) === homeOf(volume))]
  const nodeId = ref === undefined ? chooseNode(group) : await getNodeId(client, ref)
  const bare = group.find((each) => findCopy(each, nodeId) === undefined)
  if (bare !== undefined)
    throw new SwarmError('failed-precondition', explainMissingCopy(bare, name, ref))
  const isHomeUp = textAt(volume, 'Home', 'NodeState') === 'ready'
  const home = textAt(volume, 'Home', 'Node')
  const say = flags.has('json') ? () => undefined : world.print
  if (isHomeUp && !flags.has('force')) {
    say(`${home} is up, so the standby gets the latest writes first, and nothing is lost.`)
    // A move fails if the home goes down now, where a promotion would lose writes unannounced.
    return runOperation(given, name, 'move', { Node: nodeId })
  }
  for (const each of group) say(describeLoss(each, findCopy(each, nodeId)))
  const node = textAt(findCopy(volume, nodeId), 'Node')
  const warning = `The tasks will restart on ${node} without those writes. ${home} keeps its copy aside.`
  await confirmIfInteractive(world, flags, { command: 'volume promote', warning })
  await runOperation(given, name, 'promote', { Node: nodeId, Force: flags.has('force') })
}

/** Prefers a node that is up and has all volumes, and then the newest copies. */
function chooseNode(group: readonly Json[]): string {
  const ageOf = (standby: Json): number => {
    const copies = group.map((volume) => findCopy(volume, textAt(standby, 'NodeID')))
    const ages = copies.map((copy) => (copy ? numberAt(copy, 'Age') : Number.MAX_VALUE))
    return Math.max(...ages)
  }
  const isDown = (standby: Json): number => Number(textAt(standby, 'NodeState') !== 'ready')
  const standbys = listAt(group[0], 'Standbys').filter(hasCopy)
  const [best] = standbys.toSorted((a, b) => isDown(a) - isDown(b) || ageOf(a) - ageOf(b))
  return textAt(best, 'NodeID')
}

function findCopy(volume: Json, nodeId: string): Json {
  return listAt(volume, 'Standbys').find(
    (each) => textAt(each, 'NodeID') === nodeId && hasCopy(each),
  )
}

function hasCopy(standby: Json): boolean {
  return at(standby, 'TakenAt') !== undefined
}

function explainMissingCopy(bare: Json, name: string, ref: string | undefined): string {
  const own = textAt(bare, 'Name')
  const holders = listAt(bare, 'Standbys').filter(hasCopy)
  const nodes = holders.map((each) => textAt(each, 'Node')).join(', ')
  const reason =
    holders.length === 0
      ? `no standby has a copy of volume ${own}`
      : `${ref ?? 'its standby'} has no copy of volume ${own}, which has one on ${nodes}`
  return `volume ${name} cannot be promoted: ${reason}. See 'tsswarm volume status ${own}'`
}

function describeLoss(volume: Json, copy: Json): string {
  const age = formatSpan(numberAt(copy, 'Age'))
  const home = textAt(volume, 'Home', 'Node')
  const more = flagAt(copy, 'IsFinal') ? '' : `, and all that ${home} may write from now on`
  // An older manager understates the loss.
  const lost = flagAt(copy, 'IsBound')
    ? `It lacks at most ${formatBound(copy)} of writes${more}.`
    : `It lacks all that ${home} has written since then.`
  return `The copy of volume ${textAt(volume, 'Name')} on ${textAt(copy, 'Node')} is ${age} old. ${lost}`
}
