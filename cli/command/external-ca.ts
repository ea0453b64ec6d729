/**
 * Parses the `--external-ca protocol=cfssl,url=https://…[,cacert=FILE]` flag for the commands that
 * configure the swarm's CA.
 */

import { compact, type JsonObject } from '../../lib/json/json.ts'
import type { FlagSpec, Flags } from '../command.ts'
import { parseFields } from '../service/csv.ts'
import { readPem } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

const NAME = 'external-ca'

export const EXTERNAL_CA_FLAG: FlagSpec = {
  flags: `--${NAME} <FIELDS>`,
  help: 'CFSSL server that signs node certificates: protocol=cfssl,url=https://…[,cacert=FILE]',
  isList: true,
}

/** Returns the value of `Spec.CAConfig.ExternalCAs`, or undefined if the flag was not given. */
export function readExternalCas(flags: Flags): readonly JsonObject[] | undefined {
  return flags.isGiven(NAME) ? flags.list(NAME).map(parseExternalCa) : undefined
}

function parseExternalCa(text: string): JsonObject {
  const fields = new Map(parseFields(text, NAME))
  for (const name of fields.keys())
    if (!['protocol', 'url', 'cacert'].includes(name))
      throw usageError(
        `invalid field "${name}" in "--${NAME} ${text}": use protocol, url and cacert`,
      )
  if (fields.get('protocol') !== 'cfssl')
    throw usageError(
      `"--${NAME} ${text}": protocol=cfssl is required, and is the only supported protocol`,
    )
  const file = fields.get('cacert')
  return compact({
    Protocol: 'cfssl',
    URL: fields.get('url') ?? '',
    CACert: file === undefined ? undefined : readPem(file, `--${NAME}: file ${file}`),
  })
}
