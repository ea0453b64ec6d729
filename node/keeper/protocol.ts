/**
 * The protocol between the daemon and the keeper (its helper process), over the keeper's unix
 * socket. A frame is a length (u32, big endian) followed by JSON. The daemon sends requests, each
 * with an id. The keeper replies to each request once, in any order, and also sends unsolicited
 * events.
 *
 * Requests are idempotent per task id, so the daemon can retry them after a broken connection. If
 * the keeper has a different PROTOCOL_VERSION, the daemon stops it and starts a new one.
 */

import type { PublishedPort } from '../../engine/network/published.ts'
import type { PluginCall } from '../../engine/plugins/client.ts'
import type { KeptCall } from '../../engine/plugins/kept-calls.ts'
import type { ProcessCommand, ProcessProbe, ProcessStatus } from '../../engine/process/process.ts'
import type { FloatingPlace } from '../../engine/router/floating.ts'
import type { ProbeOutcome } from '../../engine/runtime/runtime.ts'
import { CODES, type Code, messageOf, SwarmError } from '../../lib/errors.ts'
import { Fields } from '../../lib/json/json-fields.ts'
import { PORT_PROTOCOLS } from '../../lib/port.ts'
import type { LogLimits } from '../../rules/log-driver.ts'

/**
 * The version of the protocol between the daemon and the keeper, its helper process. A new daemon
 * replaces a running keeper only if their versions differ. The version must therefore be increased
 * whenever the meaning of a message changes, and whenever a bug fix must reach running keepers.
 */
export const PROTOCOL_VERSION = 13
/**
 * The maximum size of a frame between the daemon and the keeper. A larger frame closes the
 * connection. For comparison, an `nft` script for 1,000 tasks is 200 KiB.
 */
export const FRAME_BYTES_MAX: number = 8 * 1024 * 1024

/**
 * How often the keeper connects to the daemon for a program. The connections are, in this order:
 * the program's input and output, the control connection, and the program's standard error.
 */
export const PROGRAM_CONNECTIONS = 3

const LENGTH_BYTES = 4
const TASK_ID = /^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/

/**
 * A port that is published on this host. If `publishedPort` is 0, the kernel chooses the number.
 */
export type HostPort = Omit<PublishedPort, 'backends'>

export type KeeperRequest =
  | { readonly kind: 'hello'; readonly protocol: number }
  /**
   * Asks which features the host supports. The keeper probes each feature once and caches the
   * result. Set `isNew` to probe again.
   */
  | { readonly kind: 'probe'; readonly isNew?: boolean }
  | { readonly kind: 'containerd' }
  | CommandRequest
  | StartProgramRequest
  | ({ readonly kind: 'call-plugin' } & KeptCall)
  | { readonly kind: 'sysctl'; readonly path: string; readonly value: string }
  | { readonly kind: 'open-logs'; readonly taskId: string; readonly logs: LogLimits }
  | { readonly kind: 'close-logs'; readonly taskId: string }
  | OpenPortsRequest
  | { readonly kind: 'close-ports'; readonly taskId: string }
  | { readonly kind: 'list-ports' }
  /**
   * Lets containers that mount the Docker socket use the daemon's API. The keeper (the daemon's
   * helper process) accepts their connections and relays them. `target` is the path of the daemon's
   * API socket.
   */
  | { readonly kind: 'relay-api'; readonly target: string }
  /**
   * Starts the DNS resolver that tasks use. The resolver listens on `address`, which must belong to
   * this node.
   */
  | { readonly kind: 'open-resolver'; readonly address: string }
  /**
   * Sets the DNS resolver's name table (a NameTable as JSON). It is sent as a string, so that the
   * resolver's thread can parse it. Parsing it as part of this request would block the keeper's
   * main thread.
   */
  | { readonly kind: 'set-names'; readonly names: string }
  | StartProcessRequest
  | { readonly kind: 'signal-process'; readonly taskId: string; readonly signal: number }
  | { readonly kind: 'remove-process'; readonly taskId: string }
  | ProbeProcessRequest
  /** Aborts the task's running health check. */
  | { readonly kind: 'end-probe'; readonly taskId: string }
  | { readonly kind: 'list-processes' }
  /** Says that the daemon has written new leases for fenced tasks (`fence.ts`). */
  | { readonly kind: 'watch-leases' }
  /** Runs HAProxy with the files in the router's directory until `stop-router` (`haproxy.ts`). */
  | ({ readonly kind: 'start-router' } & RouterPlace)
  | { readonly kind: 'stop-router' }
  | { readonly kind: 'list-router-ports' }
  /** Takes part in holding the floating address, or ends that. The reply is a `FloatingStatus`. */
  | { readonly kind: 'float'; readonly place: FloatingPlace | undefined }
  /**
   * Shuts down the keeper (the daemon's helper process). If `forget` is true, also stops containerd
   * and the task processes, and removes the keeper's data.
   */
  | { readonly kind: 'end'; readonly forget: boolean }

export type CommandRequest = {
  readonly kind: 'run'
  /** Commands with the same key run one at a time, in arrival order. */
  readonly key: string
  readonly argv: readonly string[]
  readonly input: string
  readonly timeoutMs: number
}

export type StartProgramRequest = {
  readonly kind: 'start-program'
  readonly argv: readonly string[]
  readonly env: readonly string[]
  readonly directory: string
  /** The path of the socket on which the daemon waits for the program's connections. */
  readonly socket: string
}

export type RouterPlace = {
  /** The network namespace in which HAProxy runs. Empty for the host's. */
  readonly namespace: string
  readonly httpPort: number
  readonly httpsPort: number
}

export type FloatingStatus = {
  readonly isHeld: boolean
  /** The cause and the next step, or an empty text. */
  readonly error: string
  /** The process ID of keepalived, or 0. */
  readonly pid: number
  /** Whether this router has the address, and no advert of another one has ever come as VRRP. */
  readonly lacksVrrp: boolean
}

export type OpenPortsRequest = TaskPorts & { readonly kind: 'open-ports' }

export type TaskPorts = {
  readonly taskId: string
  /**
   * The IP addresses to which incoming connections are forwarded. Each address belongs to a local
   * task or to the node's load balancer.
   */
  readonly backends: readonly string[]
  readonly ports: readonly HostPort[]
}

export type StartProcessRequest = ProcessCommand & { readonly kind: 'start-process' }

export type ProbeProcessRequest = ProcessProbe & { readonly kind: 'probe-process' }

export type KeeperEvent = { readonly kind: 'process-exited'; readonly process: ProcessStatus }

export type CommandResult = {
  /** The command's exit code, or 128 plus the signal number if a signal killed it. */
  readonly exitCode: number
  readonly stdout: string
  readonly stderr: string
}

/**
 * Encodes a value as one frame. Throws a SwarmError `resource-exhausted` if the frame is too long.
 */
export function encodeFrame(value: unknown): Uint8Array {
  const text = Buffer.from(JSON.stringify(value))
  if (text.length > FRAME_BYTES_MAX) {
    throw new SwarmError(
      'resource-exhausted',
      `a message of ${text.length} bytes to or from the keeper exceeds ${FRAME_BYTES_MAX}`,
    )
  }
  const frame = Buffer.allocUnsafe(LENGTH_BYTES + text.length)
  frame.writeUInt32BE(text.length, 0)
  text.copy(frame, LENGTH_BYTES)
  return frame
}

/**
 * Splits the bytes that arrive on a connection into frames, and parses the JSON of each complete
 * frame.
 */
export class FrameReader {
  #pieces: Buffer[] = []
  #sizeBytes = 0

  /**
   * Adds received bytes and returns the values of any completed frames. An invalid frame throws
   * SwarmError `invalid-argument`, and the caller must close the connection.
   */
  push(bytes: Buffer): readonly Fields[] {
    this.#pieces.push(bytes)
    this.#sizeBytes += bytes.length
    const found: Fields[] = []
    for (let frame = this.#take(); frame !== undefined; frame = this.#take()) {
      found.push(parse(frame))
    }
    return found
  }

  #take(): Buffer | undefined {
    if (this.#sizeBytes < LENGTH_BYTES) return undefined
    const head = this.#join(LENGTH_BYTES)
    const length = head.readUInt32BE(0)
    if (length > FRAME_BYTES_MAX) {
      throw new SwarmError('invalid-argument', `a frame of ${length} bytes is too long`)
    }
    if (this.#sizeBytes < LENGTH_BYTES + length) return undefined
    const whole = this.#join(this.#sizeBytes)
    const rest = whole.subarray(LENGTH_BYTES + length)
    this.#pieces = rest.length === 0 ? [] : [rest]
    this.#sizeBytes = rest.length
    return whole.subarray(LENGTH_BYTES, LENGTH_BYTES + length)
  }

  /**
   * Returns one contiguous buffer that holds at least the first `length` received bytes. Received
   * chunks are concatenated only when the first chunk is too short, to avoid repeated copying.
   */
  #join(length: number): Buffer {
    const [first] = this.#pieces
    if (first !== undefined && first.length >= length) return first
    const whole = Buffer.concat(this.#pieces)
    this.#pieces = [whole]
    return whole
  }
}

/**
 * Parses a request from the daemon. Throws SwarmError `invalid-argument` for invalid fields, or
 * `unimplemented` for an unknown request kind.
 */
export function decodeRequest(fields: Fields): KeeperRequest {
  const kind = fields.text('kind')
  switch (kind) {
    case 'hello':
      return { kind, protocol: fields.integer('protocol') }
    case 'probe':
      return { kind, isNew: fields.has('isNew') && fields.flag('isNew') }
    case 'containerd':
    case 'list-ports':
    case 'list-processes':
    case 'watch-leases':
    case 'stop-router':
    case 'list-router-ports':
      return { kind }
    case 'start-router':
      return { kind, ...readRouterPlace(fields) }
    case 'float':
      return {
        kind,
        place: fields.has('place') ? fields.object('place', readFloatingPlace) : undefined,
      }
    case 'run':
      return {
        kind,
        key: fields.text('key'),
        argv: fields.texts('argv'),
        input: fields.text('input'),
        timeoutMs: fields.integer('timeoutMs'),
      }
    case 'start-program':
      return {
        kind,
        argv: fields.texts('argv'),
        env: fields.texts('env'),
        directory: fields.text('directory'),
        socket: fields.text('socket'),
      }
    case 'call-plugin':
      return {
        kind,
        key: taskId(fields, 'key'),
        call: fields.has('call') ? fields.object('call', readPluginCall) : undefined,
      }
    case 'sysctl':
      return { kind, path: fields.text('path'), value: fields.text('value') }
    case 'open-ports':
      return { kind, ...readTaskPorts(fields) }
    case 'relay-api':
      return { kind, target: fields.text('target') }
    case 'open-resolver':
      return { kind, address: fields.text('address') }
    case 'set-names':
      return { kind, names: fields.text('names') }
    case 'open-logs':
      return { kind, taskId: taskId(fields), logs: fields.object('logs', readLogLimits) }
    case 'close-logs':
    case 'close-ports':
    case 'remove-process':
    case 'end-probe':
      return { kind, taskId: taskId(fields) }
    case 'probe-process':
      return {
        kind,
        taskId: taskId(fields),
        argv: fields.texts('argv'),
        env: fields.texts('env'),
        directory: fields.text('directory'),
        timeoutMs: fields.integer('timeoutMs'),
      }
    case 'start-process':
      return {
        kind,
        taskId: taskId(fields),
        argv: fields.texts('argv'),
        env: fields.texts('env'),
        directory: fields.text('directory'),
        label: fields.text('label'),
        logs: fields.object('logs', readLogLimits),
      }
    case 'signal-process':
      return { kind, taskId: taskId(fields), signal: fields.integer('signal') }
    case 'end':
      return { kind, forget: fields.flag('forget') }
    default:
      throw new SwarmError('unimplemented', `the keeper does not support the request "${kind}"`)
  }
}

export function readLogLimits(fields: Fields): LogLimits {
  return { fileBytes: fields.integer('fileBytes'), fileCount: fields.integer('fileCount') }
}

function readPluginCall(fields: Fields): PluginCall {
  return { name: fields.text('name'), method: fields.text('method'), body: fields.text('body') }
}

export function readRouterPlace(fields: Fields): RouterPlace {
  return {
    namespace: fields.text('namespace'),
    httpPort: fields.integer('httpPort'),
    httpsPort: fields.integer('httpsPort'),
  }
}

export function readFloatingPlace(fields: Fields): FloatingPlace {
  return {
    address: fields.text('address'),
    device: fields.text('device'),
    talkDevice: fields.text('talkDevice'),
    ownAddr: fields.text('ownAddr'),
    peers: fields.texts('peers'),
    neighbours: fields.texts('neighbours'),
    ports: fields.integers('ports'),
    rank: fields.integer('rank'),
    password: fields.text('password'),
    hook: fields.text('hook'),
    isLeaving: fields.flag('isLeaving'),
  }
}

export function readTaskPorts(fields: Fields): TaskPorts {
  return {
    taskId: taskId(fields),
    backends: fields.texts('backends'),
    ports: fields.objects('ports', readHostPort),
  }
}

export function readHostPort(fields: Fields): HostPort {
  return {
    protocol: fields.choice('protocol', PORT_PROTOCOLS),
    publishedPort: fields.integer('publishedPort'),
    targetPort: fields.integer('targetPort'),
    hostAddress: fields.text('hostAddress'),
    hostInterface: fields.text('hostInterface'),
    openOn: fields.has('openOn') ? fields.texts('openOn') : undefined,
    preserveSource: fields.flag('preserveSource'),
    ...(fields.has('isPrivate') && fields.flag('isPrivate') && { isPrivate: true }),
  }
}

export function readProcessStatus(fields: Fields): ProcessStatus {
  return {
    taskId: taskId(fields),
    label: fields.text('label'),
    pid: fields.integer('pid'),
    state: fields.choice('state', ['running', 'exited']),
    exitCode: fields.integer('exitCode'),
    error: fields.text('error'),
    exitedAtMs: fields.integer('exitedAtMs'),
  }
}

export function readProbeOutcome(fields: Fields): ProbeOutcome {
  const kind = fields.choice('kind', ['exited', 'late'])
  const output = fields.text('output')
  return kind === 'late' ? { kind, output } : { kind, exitCode: fields.integer('exitCode'), output }
}

/** Converts an error to a plain object that can be sent. */
export function encodeError(error: unknown): Readonly<Record<string, unknown>> {
  const { code, retriable } =
    error instanceof SwarmError ? error : { code: 'internal', retriable: false }
  return { code, retriable, message: messageOf(error) }
}

export function decodeError(fields: Fields): SwarmError {
  const code: Code = fields.choice('code', CODES)
  return new SwarmError(code, fields.text('message'), { retriable: fields.flag('retriable') })
}

/**
 * Reads the `taskId` field of a message. Throws unless the id consists of letters, digits, `_` and
 * `-`, because it is used in file paths.
 */
function taskId(fields: Fields, name = 'taskId'): string {
  const id = fields.text(name)
  if (!TASK_ID.test(id)) throw new SwarmError('invalid-argument', `"${id}" is not a valid task id`)
  return id
}

function parse(frame: Buffer): Fields {
  try {
    return new Fields(JSON.parse(frame.toString()))
  } catch (cause) {
    throw new SwarmError('invalid-argument', 'a frame does not contain a JSON object', { cause })
  }
}
