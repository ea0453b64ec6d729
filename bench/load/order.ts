/**
 * Defines the configuration and result types of the load generator (`load/main.ts`). Starts the
 * generator in a separate process, so that it does not share an event loop with the benchmark.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

export type LoadOrder = {
  /**
   * The workload:
   * - `tsswarm` creates 1 KB configs in tsswarm.
   * - `etcd` writes 1 KB values to etcd.
   * - `services` creates taskless services in tsswarm or Docker.
   */
  readonly kind: 'tsswarm' | 'etcd' | 'services'
  /** The server's socket path or loopback port. */
  readonly target: string | number
  readonly clients: number
  readonly seconds: number
  /** The name prefix of all created objects. It prevents name conflicts between runs. */
  readonly prefix: string
}

export type LoadResult = {
  readonly writes: number
  readonly failures: number
  readonly seconds: number
  readonly p50Ms: number
  readonly p99Ms: number
  /**
   * The CPU time that the load generator itself used during the measurement, as a share of one
   * processor core.
   */
  readonly cpuShare: number
}

export async function runLoad(order: LoadOrder): Promise<LoadResult> {
  const main = join(import.meta.dirname, 'main.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [main, JSON.stringify(order)])
  return JSON.parse(stdout)
}
