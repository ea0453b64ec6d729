/**
 * Collects a test command's output, which consists of plain text and log lines. Log lines are
 * filtered by level. Sections of the output can be indented. As in etcd's interaction tests, the
 * level `none` hides all text and log lines, but a failed command still returns its error.
 */
import type { LogLine } from './log-lines.ts'

const LEVELS = ['DEBUG', 'INFO', 'WARN', 'ERROR', 'FATAL', 'NONE'] as const

export type OutputLevel = (typeof LEVELS)[number]

/** Looks up a log level by name, ignoring case. Returns undefined if there is no such level. */
export function findLevel(name: string): OutputLevel | undefined {
  return LEVELS.find((level) => level === name.toUpperCase())
}

export const levelNames: string = LEVELS.join(' ')

export class Output {
  level: OutputLevel = 'DEBUG'
  #text = ''

  write(text: string): void {
    if (this.level !== 'NONE') this.#text += text
  }

  log(line: LogLine): void {
    if (LEVELS.indexOf(line.level) >= LEVELS.indexOf(this.level)) {
      this.write(`${line.level} ${line.text}\n`)
    }
  }

  /** Indents everything that `body` writes by two spaces. */
  indent(body: () => void): void {
    const before = this.#text
    this.#text = ''
    body()
    const lines = this.#text.replace(/\n$/, '').split('\n')
    const inner = this.#text === '' ? '' : lines.map((line) => `  ${line}\n`).join('')
    this.#text = before + inner
  }

  /**
   * Returns the output since the last call, followed by the error if there is one. Returns `ok` if
   * there is neither.
   */
  take(error: string | undefined): string {
    const text = this.#text
    this.#text = ''
    if (error !== undefined && this.level === 'NONE') return error
    return text + (error ?? '') || 'ok'
  }
}
