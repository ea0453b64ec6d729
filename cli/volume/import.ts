/** `volume import` fills a volume from a folder. `move-folder.ts` handles a folder of a node. */
import type { Invocation } from '../command.ts'
import { confirmVolumeLoss } from '../confirm.ts'
import { mayReplace } from '../loss-flag.ts'
import { needsSums } from '../stack/folders/data-source.ts'
import { isVolumeOfFolder } from '../stack/folders/folder-volumes.ts'
import { usageError } from '../usage-error.ts'
import { findVolume } from './calls.ts'
import { moveFolder } from './move-folder.ts'
import { readUpload, sendUpload } from './upload.ts'
import { awaitOperation } from './wait.ts'

export async function importFolder(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const [name = '', folder = ''] = args
  if (folder === '') throw usageError('the folder must not be empty')
  // One letter before the colon is a drive of Windows.
  const [, node, path = ''] = /^([^/\\:]+):(\/.*)$/s.exec(folder) ?? []
  const isOfNode = node !== undefined && (node.length > 1 || process.platform !== 'win32')
  if (isOfNode && flags.isGiven('node'))
    throw usageError(
      `the volume gets its home on ${node}: leave out --node, and move it afterwards`,
    )
  const Replace = mayReplace(given, name)
  if (Replace && (await findVolume(client, name))?.Home !== undefined)
    await confirmVolumeLoss(given, [name], {
      command: 'volume import',
      warning: `The tasks that use volume ${name} will restart with the files of ${folder}. The present data is kept aside.`,
    })
  if (isOfNode) return moveFolder(given, { name, node, folder: path })
  const waiver = flags.has('allow-inconsistent') ? undefined : 'add --allow-inconsistent'
  const read = await readUpload(folder, folder, waiver)
  const upload = { ...read, hasSums: isVolumeOfFolder(name) && needsSums(read.listing) }
  const id = await sendUpload(given, upload, { name, body: { Node: flags.text('node'), Replace } })
  world.print(await awaitOperation(given, { name, id }))
}
