/** `volume promote --force` with the home's name says that its copy is the good one of two that differ. */
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Invocation } from '../command.ts'
import { confirmLoss } from '../confirm.ts'
import { sendChange } from './calls.ts'

export async function keepHome(given: Invocation, volume: VolumeStatus): Promise<void> {
  const { flags, world } = given
  const { Name: name, Home } = volume
  const warning = `The mirror of volume ${name} will take the blocks of ${Home?.Node}, also where its own differ.`
  await confirmLoss(world, flags, { command: 'volume promote', warning })
  const body = { Node: Home?.NodeID ?? '', Force: true }
  await sendChange(given, 'POST /volumes/:name/promote', { name, body })
  world.print(
    flags.has('json')
      ? JSON.stringify({ Name: name, ID: '' })
      : `Volume ${name} keeps the copy on ${Home?.Node}. It is protected again once 'tsswarm volume status ${name}' shows its mirror in sync.`,
  )
}
