/**
 * Shows and changes the schedule of the swarm's own backups (docs/backups.md). Only administrators
 * may change it, because the destination receives every secret. `stored-swarm-backups.ts` reads the
 * backups.
 */
import { refusal } from '../../../lib/errors.ts'
import { checkUnscoped } from '../../../manager/model/access/access.ts'
import {
  type BackupScheduleChange,
  emptyBackupScheduleUpdate,
} from '../../../proto/gen/backup-schedule.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { scheduleToJson } from '../../shape/backup-schedule.ts'
import { backupSettings } from '../../shape/volumes/volume-settings.ts'

export const backupScheduleRoutes: readonly Route[] = [
  serve('GET /backup-schedule', async (api, ask) => {
    checkUnscoped(ask.caller, 'read the schedule of backups')
    return scheduleToJson(await readView(api, ask))
  }),
  serve('POST /backup-schedule', (api, _ask, { version, body: { Settings, Resume = false } }) => {
    if (Settings === undefined && !Resume) throw refusal('Settings is required')
    const settings = Settings && backupSettings.read(Settings, 'Settings')
    return write(api, { kind: 'update', update: { settings, resume: Resume, version } })
  }),
  serve('DELETE /backup-schedule', (api, _ask, { version }) =>
    write(api, { kind: 'update', update: { ...emptyBackupScheduleUpdate, version } }),
  ),
  serve('POST /backup-schedule/run', async (api, _ask, { startAgain = false }) => ({
    ID: await write(api, { kind: 'request', request: { startAgain } }),
  })),
]

async function write(api: Api, body: BackupScheduleChange['body']): Promise<string> {
  const reply = await api.backend.write({
    kind: 'backupScheduleChange',
    backupScheduleChange: { body },
  })
  return reply.id
}
