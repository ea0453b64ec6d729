/** Declares the operations on the production settings of the swarm (docs/production.md). */
import type { Operations } from './operation.ts'
import { about, base64, choice, flag, type Infer, object, some, text, texts } from './schema.ts'

export type ProductionJson = Infer<typeof ProductionJson>
const ProductionJson = object(
  { Enabled: about(flag, 'whether new volumes get mirrors and checkpoints') },
  {
    BackupTo: about(text, 'the place above the repositories of the backups'),
    Timezone: text,
    Warnings: about(texts, 'what the hosts lack for mirrors and backups'),
  },
)

export type ProductionPlanJson = Infer<typeof ProductionPlanJson>
const ProductionPlanJson = object({
  Changes: about(texts, 'what happens to the swarm and its volumes'),
  Warnings: about(texts, 'the protection that cannot be had, and the tasks that stop'),
})

const query = some({ plan: about(flag, 'only return what would happen') })

export const PRODUCTION = {
  'GET /production': {
    id: 'inspectProduction',
    permission: 'cluster:read',
    summary: 'The production settings of the swarm',
    reply: ProductionJson,
  },
  'POST /production': {
    id: 'enableProduction',
    permission: 'admin',
    summary:
      'Sets up mirrors, checkpoints and backups. A text that is left out stays. This node first tests the destination.',
    query,
    body: some({
      Production: about(
        choice('on', 'off', 'unchanged'),
        'mirrors and checkpoints; the default is "on"',
      ),
      BackupTo: about(text, 's3:HOST/BUCKET[/PATH], sftp:USER@HOST:PATH or /PATH'),
      Credentials: base64,
      Timezone: about(text, 'of the nightly backups'),
    }),
    reply: ProductionPlanJson,
    refusals: { 400: 'a setting is invalid or the test has failed, and nothing was changed' },
    refusesUnknownParameters: true,
    isPatient: true,
  },
  'DELETE /production': {
    id: 'disableProduction',
    permission: 'admin',
    summary:
      'Turns checkpoints and new mirrors off. Volumes keep their mirrors, and the backups go on.',
    query,
    reply: ProductionPlanJson,
    refusesUnknownParameters: true,
  },
} as const satisfies Operations
