/**
 * Converts a standalone container's per-device I/O limits into the format of the OCI runtime spec.
 * The user names a block device by its path, but the kernel needs the major and minor numbers.
 * These numbers can change at a reboot, so `engine/containers/standalone.ts` looks them up before
 * each start.
 */
import { existsSync } from 'node:fs'
import { readFile, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import type { BlockLimit, BlockLimits } from '../../../proto/gen/standalone.ts'
import type { OciBlockDevice, OciBlockIo, OciThrottle } from '../../containerd/spec/oci.ts'
import { findNode } from './device-nodes.ts'

const DEVICES = '/sys/dev/block'
/**
 * Matches a device's `queue/scheduler` file if the active I/O scheduler, shown in brackets,
 * supports block I/O weights (`--blkio-weight-device`).
 */
const WEIGHING = /\[(?:bfq|cfq)\]/

/**
 * Returns the I/O limits with each device path replaced by the device's major and minor numbers.
 * `folder` is the sysfs folder that lists the block devices. Throws SwarmError
 * `failed-precondition` if a device is missing or does not support the requested limit.
 */
export async function readBlockLimits(
  limits: BlockLimits,
  folder: string = DEVICES,
): Promise<OciBlockIo> {
  const readRates = (rates: readonly BlockLimit[]): Promise<readonly OciThrottle[]> =>
    Promise.all(
      withoutZeros(rates).map(async ({ path, value }) => {
        return { ...(await readDisk(path, folder)), rate: value }
      }),
    )
  return {
    weightDevice: await Promise.all(
      withoutZeros(limits.weights).map(async ({ path, value }) => {
        return { ...(await readWeighingDisk(path, folder)), weight: value }
      }),
    ),
    throttleReadBpsDevice: await readRates(limits.readBytes),
    throttleWriteBpsDevice: await readRates(limits.writeBytes),
    throttleReadIOPSDevice: await readRates(limits.readOperations),
    throttleWriteIOPSDevice: await readRates(limits.writeOperations),
  }
}

/** Zero means no limit in Docker's API, but cgroup v2 refuses that value. */
function withoutZeros(limits: readonly BlockLimit[]): readonly BlockLimit[] {
  return limits.filter(({ value }) => value > 0)
}

async function readDisk(path: string, folder: string): Promise<OciBlockDevice> {
  const node = await findNode(await realpath(path).catch(() => path), path)
  if (node?.type !== 'b') throw refusal(path, 'this node has no block device at that path')
  const { major, minor } = node
  if (existsSync(join(folder, `${major}:${minor}`, 'partition')))
    throw refusal(path, 'it is a partition, specify the whole disk')
  return { major, minor }
}

/**
 * Checks that the disk uses BFQ, the I/O scheduler that supports block I/O weights. Without BFQ,
 * runc would silently ignore the weight.
 */
async function readWeighingDisk(path: string, folder: string): Promise<OciBlockDevice> {
  const disk = await readDisk(path, folder)
  const file = join(folder, `${disk.major}:${disk.minor}`, 'queue/scheduler')
  if (WEIGHING.test(await readFile(file, 'utf8').catch(() => ''))) return disk
  throw refusal(path, `a weight needs the bfq I/O scheduler, select it in ${file}`)
}

function refusal(path: string, reason: string): SwarmError {
  return new SwarmError('failed-precondition', `cannot limit the I/O on ${path}: ${reason}`)
}
