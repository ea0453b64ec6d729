/**
 * Reads the output of health checks from a named pipe (FIFO) in the task's folder. All checks of a
 * task use the same pipe, one after another. The daemon opens it for both reading and writing, so
 * that neither side blocks in `open`. Output that an earlier check left in the pipe is discarded.
 */
import { existsSync, constants as fileConstants, openSync, readSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { Socket } from 'node:net'
import { dirname } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { Host } from '../runtime/host.ts'
import { LimitedOutput } from '../runtime/limited-output.ts'

const READ_BYTES = 65_536

export class ProbeOutput {
  readonly #file: number
  readonly #socket: Socket
  readonly #output = new LimitedOutput()

  /**
   * Do not call this constructor directly. Use `openProbeOutput`, which creates the named pipe
   * first.
   */
  constructor(path: string) {
    this.#file = openSync(path, fileConstants.O_RDWR | fileConstants.O_NONBLOCK)
    this.#drain(new LimitedOutput())
    this.#socket = new Socket({ fd: this.#file, readable: true, writable: false })
    this.#socket.on('data', (bytes: Buffer) => this.#output.push(bytes))
    this.#socket.on('error', () => undefined)
  }

  /** Returns everything that the health check has written so far. */
  finish(): string {
    this.#drain(this.#output)
    return this.#output.text()
  }

  close(): void {
    this.#socket.destroy()
  }

  #drain(output: LimitedOutput): void {
    const buffer = new Uint8Array(READ_BYTES)
    try {
      for (let size = -1; size !== 0;) {
        size = readSync(this.#file, buffer)
        output.push(buffer.subarray(0, size))
      }
    } catch (error) {
      if (systemCodeOf(error) !== 'EAGAIN') throw error
    }
  }
}

/** Creates the named pipe at `path` if it does not exist, and starts reading from it. */
export async function openProbeOutput(path: string, host: Host): Promise<ProbeOutput> {
  if (!existsSync(path)) {
    await mkdir(dirname(path), { recursive: true, mode: 0o755 })
    const { stderr } = await host.run(['mkfifo', '-m', '0600', path])
    if (!existsSync(path)) {
      throw new SwarmError('internal', `the pipe ${path} cannot be created: ${stderr}`)
    }
  }
  return new ProbeOutput(path)
}
