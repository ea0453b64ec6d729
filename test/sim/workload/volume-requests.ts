/**
 * Sends the requests of `tsswarm volume`. Many are refused, because the simulated users do not look
 * closely first. `checkers/homes.ts` and `checkers/volume-data.ts` judge those that are accepted.
 */
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import { localCaller } from '../../../manager/manager.ts'
import { listVersions } from '../../../manager/model/references.ts'
import type { View } from '../../../manager/store/view.ts'
import type { WriteRequest } from '../../../proto/gen/control.ts'
import { emptyAnnotations, emptySecretSpec } from '../../../proto/gen/specs.ts'
import type { SwarmVolume, VolumeChange } from '../../../proto/gen/volumes.ts'
import { listAllLosses } from '../all-losses.ts'
import { isUp } from '../checkers/volume-facts.ts'
import { isDataLost } from '../checkers/volume-rest.ts'
import type { World } from '../world.ts'
import { drawBy } from './draw.ts'
import { BACKUP_SECRET, drawBackup, drawSettings, VOLUME_NAMES } from './volumes.ts'

type Action = NonNullable<VolumeChange['action']>

export class VolumeRequests {
  readonly #world: World
  readonly #random: SeededRandom
  /** One turn in this many has a request. Busy users leave no time for a failover. */
  readonly #requestOf: number

  constructor(world: World) {
    this.#world = world
    this.#random = world.random.split('volume requests')
    this.#requestOf = drawBy(this.#random)(1, 3, 10)
  }

  next(): void {
    const view = this.#world.checkers.reference.view()
    const volume = drawBy(this.#random)(...view.volumes.list(), undefined)
    if (listVersions(view, 'secret', BACKUP_SECRET).length === 0) {
      const annotations = { ...emptyAnnotations, name: BACKUP_SECRET }
      const spec = { ...emptySecretSpec, annotations, data: Uint8Array.of(1) }
      this.#send({ kind: 'secretCreate', secretCreate: { spec } })
    } else if (volume !== undefined && this.#random.integer(this.#requestOf) === 0) {
      const action = this.#draw(view, volume)
      const isRenamed = action.kind === 'restore' && !action.restore.replace
      this.#change(isRenamed ? drawBy(this.#random)(...VOLUME_NAMES) : volume.name, action)
    }
  }

  /** Gives up the data that a replaced disk took with it, as the managers would advise. */
  settle(): void {
    const view = this.#world.checkers.reference.view()
    for (const volume of view.volumes.list()) {
      if (!isUp(view, volume.nodeId) || !isDataLost(this.#world, volume)) continue
      const adopt = {
        nodeId: drawBy(this.#random)(volume.nodeId, this.#drawNode(view)),
        empty: true,
        epoch: 0,
      }
      if (volume.operation === undefined) this.#change(volume.name, { kind: 'adopt', adopt })
    }
  }

  #draw(view: View, volume: SwarmVolume): Action {
    const random = this.#random
    const draw = drawBy(random)
    const nodeId = this.#drawNode(view)
    const move: Action = { kind: 'move', move: { nodeId } }
    const backup: Action = {
      kind: 'backup',
      backup: { settings: drawBackup(random), startAgain: false },
    }
    const { destination } = drawBackup(random)
    const restore = {
      sourceName: volume.name,
      destination,
      snapshot: '',
      allowInconsistent: true,
      dataFrom: [],
      untilWallMs: 0,
      checkpointId: '',
    }
    const holder = draw(nodeId, ...volume.copies.map((copy) => copy.nodeId))
    if (volume.operation !== undefined && random.integer(3) === 0)
      return { kind: 'cancel', cancel: {} }
    return draw<Action>(
      move,
      move,
      move,
      backup,
      backup,
      { kind: 'set', set: drawSettings(view, random) },
      { kind: 'promote', promote: { nodeId: draw('', '', nodeId), force: draw(false, true) } },
      {
        kind: 'restore',
        restore: { ...restore, nodeId: draw('', nodeId), replace: draw(true, true, false) },
      },
      { kind: 'adopt', adopt: { nodeId: holder, empty: draw(false, false, true), epoch: 0 } },
      draw<Action>(
        { kind: 'discard', discard: { nodeId: draw('', holder), epoch: 0 } },
        { kind: 'forget', forget: { force: draw(false, true) } },
      ),
    )
  }

  #drawNode(view: View): string {
    return drawBy(this.#random)(...view.nodes.list())?.id ?? ''
  }

  #change(name: string, action: Action): void {
    if (action.kind === 'discard' || action.kind === 'forget')
      this.#world.checkers.volumes.asksToDiscard(name)
    this.#send(
      { kind: 'volumeChange', volumeChange: { name, action, version: undefined } },
      `${action.kind} ${name}`,
    )
  }

  #send(body: NonNullable<WriteRequest['body']>, what: string = body.kind): void {
    const request = { caller: localCaller, body, acceptedLosses: listAllLosses(this.#world) }
    this.#world.anyManager()?.write(request, false, (outcome) => {
      const answer = outcome instanceof SwarmError ? outcome.message : 'done'
      this.#world.trace(`client asked to ${what}: ${answer}`)
    })
  }
}
