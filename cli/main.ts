/**
 * The CLI entry point. It connects the commands to the real process's streams, terminal, signals
 * and exit code. A closed output pipe (`tsswarm node ls | head -1`) is not an error.
 */
import '../lib/io/module-pack.ts'
import { setTimeout } from 'node:timers/promises'
import { exitNow } from '../lib/io/exit.ts'
import type { Terminal, World } from './command.ts'
import { run } from './run.ts'

let isReading = false
/** The signals that users commonly send and that a process can catch. */
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const
const world: World = {
  env: process.env,
  // Track whether the command reads stdin. If it does, stdin must be closed after the command
  // finishes, or the process would never exit.
  stdin: {
    [Symbol.asyncIterator]: () => {
      isReading = true
      return process.stdin[Symbol.asyncIterator]()
    },
  },
  get isStdinTty() {
    return process.stdin.isTTY
  },
  write: (text) => process.stdout.write(text),
  writeBytes: (stream, data) =>
    new Promise((resolve) => process[stream].write(data, () => resolve())),
  get terminal() {
    return process.stdin.isTTY && process.stdout.isTTY ? terminal : undefined
  },
  print: (line) => process.stdout.write(`${line}\n`),
  warn: (line) => process.stderr.write(`${line}\n`),
  get columns() {
    // Some terminals report a width of 0, which means unknown. Assume 80 columns for those.
    return process.stdout.isTTY ? process.stdout.columns || 80 : undefined
  },
  nowMs: () => Date.now(),
  sleep: async (ms, signal) => {
    await setTimeout(ms, undefined, { signal }).catch(() => undefined)
  },
  onInterrupt: (listener) => {
    process.on('SIGINT', listener)
    return () => {
      process.off('SIGINT', listener)
    }
  },
  onSignal: (listener) => {
    for (const name of SIGNALS) process.on(name, listener)
    return () => {
      for (const name of SIGNALS) process.off(name, listener)
    }
  },
}

const terminal: Terminal = {
  size: () => ({ width: process.stdout.columns, height: process.stdout.rows }),
  makeRaw: () => {
    process.stdin.setRawMode(true)
    return () => {
      process.stdin.setRawMode(false)
    }
  },
  onResize: (listener) => {
    process.stdout.on('resize', listener)
    return () => {
      process.stdout.off('resize', listener)
    }
  },
}

process.stdout.on('error', (error) => {
  exitNow('code' in error && error.code === 'EPIPE' ? 0 : 1)
})
process.exitCode = await run(process.argv.slice(2), world)
// Close stdin, or the process would keep waiting for input and never exit.
if (isReading) process.stdin.destroy()
