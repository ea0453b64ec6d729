/** Declares the operations on the production settings of the swarm (docs/production.md). */
import type { Operations } from './operation.ts'
import { about, base64, flag, type Infer, object, some, text, texts } from './schema.ts'

export type ProductionJson = Infer<typeof ProductionJson>
const ProductionJson = object(
  { Enabled: flag },
  {
    BackupTo: about(text, 'the place above the repositories of the backups'),
    Timezone: text,
  },
)

export type ProductionPlanJson = Infer<typeof ProductionPlanJson>
const ProductionPlanJson = object({
  Changes: about(texts, 'what happens to the swarm, its volumes and its services'),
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
  'GET /safeguards': {
    id: 'inspectSafeguards',
    permission: 'authenticated',
    summary:
      'Whether the safeguards apply. Every caller needs this to deploy a file in the same way.',
    reply: object({
      Enabled: flag,
      Supported: about(flag, 'whether all managers know the safeguards, and large folders'),
    }),
  },
  'POST /production': {
    id: 'enableProduction',
    permission: 'admin',
    summary:
      'Turns the production settings on, or changes them. A field that is left out stays. This node first tests the destination.',
    query,
    body: some({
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
    summary: 'Turns the production settings off. Volumes keep the protection that they have.',
    query,
    reply: ProductionPlanJson,
    refusesUnknownParameters: true,
  },
} as const satisfies Operations
