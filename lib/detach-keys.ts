/**
 * Recognises the keys with which a user detaches from the terminal of a container (normally
 * `ctrl-p,ctrl-q`). They may arrive in several pieces. The process in the container does not get
 * these keys. Input that could be the start of them is held back until the next key shows whether
 * it is.
 */
import { SwarmError } from './errors.ts'

const DEFAULT = 'ctrl-p,ctrl-q'
/** The characters that can follow `ctrl-`, in the order of their control codes from 0 to 31. */
const CONTROLS = '@abcdefghijklmnopqrstuvwxyz[\\]^_'

export class DetachKeys {
  readonly #keys: readonly number[]
  /** Input that is held back because it could be the start of the keys for detaching. */
  #held: readonly number[] = []

  /**
   * `text` contains the keys for detaching in Docker's notation, such as `ctrl-p,ctrl-q`. If it is
   * empty, the default keys are used. Throws SwarmError 'invalid-argument' if the string is
   * malformed.
   */
  constructor(text: string) {
    this.#keys = (text === '' ? DEFAULT : text).split(',').map((key) => parseKey(key, text))
  }

  /**
   * Returns the input that the process must get. `isDetached` is true if the user has typed the
   * keys for detaching. Any input after these keys is discarded.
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
