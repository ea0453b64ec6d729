/**
 * Recognises the key sequence that detaches a user from a container's terminal (normally
 * `ctrl-p,ctrl-q`). The sequence may be split across chunks, and is not forwarded to the container.
 * A partial match is buffered until the next key completes or breaks it.
 */
import { SwarmError } from '../errors.ts'

const DEFAULT = 'ctrl-p,ctrl-q'
/** The characters that can follow `ctrl-`, in the order of their control codes from 0 to 31. */
const CONTROLS = '@abcdefghijklmnopqrstuvwxyz[\\]^_'

export class DetachKeys {
  readonly #keys: readonly number[]
  /** Buffered input that could be the start of the detach key sequence. */
  #held: readonly number[] = []

  /**
   * `text` is the detach key sequence in Docker's notation, such as `ctrl-p,ctrl-q`. If it is
   * empty, the default is used. Throws SwarmError 'invalid-argument' if it is malformed.
   */
  constructor(text: string) {
    this.#keys = (text === '' ? DEFAULT : text).split(',').map((key) => parseKey(key, text))
  }

  /**
   * Returns the input to forward to the container's process. `isDetached` is true if the user typed
   * the detach sequence. Any input after the sequence is discarded.
   */
  pass(typed: Uint8Array): { readonly data: Uint8Array; readonly isDetached: boolean } {
    const passed: number[] = []
    for (const byte of typed) {
      let held = [...this.#held, byte]
      while (!held.every((key, at) => key === this.#keys[at])) {
        passed.push(...held.slice(0, 1))
        held = held.slice(1)
      }
      this.#held = held
      if (held.length === this.#keys.length)
        return { data: Uint8Array.from(passed), isDetached: true }
    }
    return { data: Uint8Array.from(passed), isDetached: false }
  }
}

export function checkDetachKeys(text: string): void {
  void new DetachKeys(text)
}

function parseKey(key: string, text: string): number {
  const control = /^ctrl-(.)$/i.exec(key)?.[1]?.toLowerCase()
  const code = control === undefined ? key.charCodeAt(0) : CONTROLS.indexOf(control)
  if (code >= 0 && code < 128 && (control !== undefined || key.length === 1)) return code
  throw new SwarmError('invalid-argument', `Unknown character: '${key}' in detach keys "${text}"`)
}
