/**
 * Reads images and volumes from a Docker Engine on the same host (the `docker-engine` setting). It
 * sends only GET requests, so it never changes anything in the Engine.
 * `engine/images/engine-images.ts` imports the images, and `engine/volumes/volume-store.ts` mounts
 * the volumes.
 */
import { get, type IncomingMessage } from 'node:http'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, labelsAt, objectsAt, parseJson, textAt } from '../../lib/json/json.ts'
import { readDocument } from '../files/document.ts'

export type EngineVolume = {
  readonly labels: ReadonlyMap<string, string>
  /** The options for mounting the volume's files with Docker's `local` volume driver. */
  readonly options: ReadonlyMap<string, string>
}

const REQUEST_TIMEOUT_MS = 10_000
const OK = 200
const NOT_FOUND = 404

export class DockerEngine {
  readonly #socket: string

  constructor(socket: string) {
    this.#socket = socket
  }

  async findImageId(name: string): Promise<string | undefined> {
    const image = await this.#find(`/images/${encodeURI(name)}/json`)
    return textAt(image, 'Id') || undefined
  }

  /** Returns the archive that `docker save` writes for the image. */
  async saveImage(id: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const answer = await this.#get(`/images/${encodeURIComponent(id)}/get`, signal)
    if (answer.statusCode === OK) return answer
    throw this.#failure(textAt(await readJson(answer), 'message'))
  }

  async findVolume(name: string): Promise<EngineVolume | undefined> {
    const volume = await this.#find(`/volumes/${encodeURIComponent(name)}`)
    if (volume === undefined) return undefined
    const driver = textAt(volume, 'Driver')
    if (driver !== 'local')
      throw new SwarmError(
        'failed-precondition',
        `volume ${name} of the Docker Engine has the driver "${driver}", and only "local" can be mounted: use another name`,
      )
    const own = labelsAt(volume, 'Options')
    // If the Docker volume is backed by a device or a server, mount that source directly instead of
    // the volume's folder. The folder is empty unless a Docker container is currently using the
    // volume.
    const options = own.has('device')
      ? own
      : new Map(Object.entries({ type: 'none', o: 'bind', device: textAt(volume, 'Mountpoint') }))
    return { labels: labelsAt(volume, 'Labels'), options }
  }

  /** Returns the volumes of the driver `local`, each with the options that it has in the Engine. */
  async listVolumes(): Promise<readonly (EngineVolume & { readonly name: string })[]> {
    return objectsAt(await this.#find('/volumes'), 'Volumes')
      .filter((volume) => textAt(volume, 'Driver') === 'local')
      .map((volume) => ({
        name: textAt(volume, 'Name'),
        labels: labelsAt(volume, 'Labels'),
        options: labelsAt(volume, 'Options'),
      }))
  }

  async #find(path: string): Promise<Json> {
    try {
      const answer = await this.#get(path, AbortSignal.timeout(REQUEST_TIMEOUT_MS))
      const body = await readJson(answer)
      if (answer.statusCode === NOT_FOUND) return undefined
      if (answer.statusCode === OK && body !== undefined) return body
      throw new Error(textAt(body, 'message') || `status ${answer.statusCode}`)
    } catch (cause) {
      throw this.#failure(messageOf(cause))
    }
  }

  #get(path: string, signal: AbortSignal): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      get({ socketPath: this.#socket, path, signal, agent: false }, resolve).on('error', reject)
    })
  }

  #failure(reason: string): SwarmError {
    return new SwarmError(
      'unavailable',
      `the Docker Engine at ${this.#socket} cannot be read (${reason}): start it, or remove the setting docker-engine`,
      { retriable: true },
    )
  }
}

async function readJson(answer: IncomingMessage): Promise<Json> {
  return parseJson(Buffer.from(await readDocument(answer, 'the response from Docker')).toString())
}
