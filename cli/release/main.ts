/**
 * Builds the release for the processor in its argument, and prints the archive's path. A manager
 * runs it for new servers (`node/manager/release-server.ts`).
 */
import { messageOf } from '../../lib/errors.ts'
import { buildArchive } from './archive.ts'

try {
  const options = { env: process.env, onProgress: () => undefined }
  const { path } = await buildArchive(process.argv[2] === 'arm64' ? 'arm64' : 'x64', options)
  process.stdout.write(path)
} catch (error) {
  process.stderr.write(messageOf(error))
  process.exitCode = 1
}
