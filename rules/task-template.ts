/**
 * Expands templates in a service's container spec, as in Docker Swarm. Examples are
 * `{{.Service.Name}}`, `{{.Node.Hostname}}` and `{{.Task.Slot}}`. Templates are allowed in the
 * hostname, environment variables, mount sources and targets, and volume labels and options.
 * Managers validate them when a service is created or updated, and agents expand them for each
 * task.
 */
import { SHORT_ID_LENGTH } from '../lib/docker/short-id.ts'
import { refusal, SwarmError } from '../lib/errors.ts'
import {
  compileTemplate,
  formatValue,
  type Method,
  type TemplateObject,
} from '../lib/template/template.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { ContainerSpec } from '../proto/gen/specs.ts'
import type { Platform } from '../proto/gen/types.ts'

/**
 * Template data about the task's node. The node id is not included, because the task already has
 * it.
 */
export type TemplateHost = { readonly hostname: string; readonly platform: Platform }

/**
 * Limits the cost of expanding the templates in one string. The cost is the number of evaluation
 * steps plus the number of characters processed.
 */
export const WORK_MAX = 50_000
/**
 * The work limit for expanding all templates in one container spec. Each evaluation step and each
 * processed character counts as work.
 */
const TEXTS_WORK_MAX = 1_000_000
/**
 * Limits the cost of expanding the templates in all secrets and configs of one task, counted in
 * evaluation steps and processed characters.
 */
const CONTENTS_WORK_MAX = 10_000_000
/** The work that is charged for parsing one character, and for one `{{…}}`. */
const CHARACTER_COST = 3
const ACTION_COST = 30
const ESCAPE_HINT = '; if the text is not a template, write {{"{{"}} for each {{'
/**
 * Matches valid hostnames, which may include a domain. The kernel stores at most 64 bytes, and a
 * name must not end its line in `/etc/hosts`. As in Docker, each word is a name there.
 */
const HOSTNAME = /^(?:[^\s\p{Cc}#]| ){1,64}$/u

/**
 * Returns the task's container spec with all templates expanded. Throws an `invalid-argument`
 * SwarmError that names the invalid field.
 */
export function expandContainer(
  container: ContainerSpec,
  task: Task,
  host: TemplateHost,
): ContainerSpec {
  const context = contextOf(task, host)
  const account = { left: TEXTS_WORK_MAX }
  const expand = (field: string, text: string): string => {
    if (!text.includes('{{')) return text
    try {
      return compileTemplate(text, { isStrict: true, workMax: WORK_MAX, account })(context)
    } catch (cause) {
      if (!(cause instanceof SwarmError)) throw cause
      // The error says which field of the container spec is invalid. It omits the field's value,
      // because an environment variable may contain a password.
      const message = `ContainerSpec.${field}: ${cause.message}${ESCAPE_HINT}`
      throw new SwarmError('invalid-argument', message, { cause })
    }
  }
  const expandValues = (
    field: string,
    values: ReadonlyMap<string, string>,
  ): ReadonlyMap<string, string> =>
    new Map([...values].map(([key, value]) => [key, expand(field, value)]))
  const hostname = expand('Hostname', container.hostname)
  if (hostname !== '' && !HOSTNAME.test(hostname))
    throw refusal(`ContainerSpec.Hostname: "${hostname}" is not a valid host name`)
  return {
    ...container,
    hostname,
    env: container.env.map((entry) => expand(envField(entry), entry)),
    mounts: container.mounts.map((mount) => ({
      ...mount,
      source: expand('Mounts.Source', mount.source),
      target: expand('Mounts.Target', mount.target),
      volumeLabels: expandValues('Mounts.VolumeOptions.Labels', mount.volumeLabels),
      volumeOptions: expandValues('Mounts.VolumeOptions.DriverConfig', mount.volumeOptions),
    })),
  }
}

/**
 * Returns how an error message refers to an environment variable: `Env NAME`. If the name has
 * characters other than letters, digits, `_`, `.` and `-`, returns just `Env`.
 */
function envField(entry: string): string {
  const name = /^[\w.-]{1,100}(?==)/.exec(entry)?.[0]
  return name === undefined ? 'Env' : `Env ${name}`
}

/**
 * The lookup functions available to a template in a secret or config. Each returns the value of one
 * of the task's secrets, configs or environment variables. The result is undefined if the task has
 * none with that name.
 */
export type Lookup = {
  readonly secret: (target: string) => string | undefined
  readonly config: (target: string) => string | undefined
  readonly env: (name: string) => string | undefined
}

/**
 * Validates the template in a secret or config. Throws an `invalid-argument` SwarmError if it is
 * invalid.
 */
export function checkContents(text: string): void {
  const none = (): undefined => undefined
  compileTemplate(text, {
    isStrict: true,
    functions: functionsOf({ secret: none, config: none, env: none }),
  })
}

/**
 * Returns a function that expands the templates in this task's secrets and configs. Its calls share
 * one work limit. Besides the task's data, a template can use `secret "TARGET"`, `config "TARGET"`
 * and `env "NAME"`. The function throws an `invalid-argument` SwarmError on failure.
 */
export function newContentsExpander(
  task: Task,
  host: TemplateHost,
  lookup: Lookup,
): (text: string) => string {
  const account = { left: CONTENTS_WORK_MAX }
  const options = {
    isStrict: true,
    workMax: CONTENTS_WORK_MAX,
    account,
    functions: functionsOf(lookup),
  }
  const context = contextOf(task, host)
  return (text) => {
    // Parsing is work too, even if the template then does nothing.
    account.left -= CHARACTER_COST * text.length + ACTION_COST * (text.split('{{').length - 1)
    if (account.left < 0)
      throw refusal(
        'the templates of the task take too much time or memory: use fewer or smaller templates',
      )
    return compileTemplate(text, options)(context)
  }
}

function functionsOf(lookup: Lookup): Readonly<Record<string, Method>> {
  const find =
    (kind: keyof Lookup): Method =>
    (name) => {
      const found = lookup[kind](formatValue(name))
      if (found !== undefined) return found
      // Leave the requested name out of the error message. The template may have computed that name
      // from a secret, so the message could leak the secret.
      throw new SwarmError('invalid-argument', `the task has no such ${kind}`)
    }
  return { secret: find('secret'), config: find('config'), env: find('env') }
}

function contextOf(task: Task, { hostname, platform }: TemplateHost): TemplateObject {
  const { id, nodeId, serviceId, slot, serviceAnnotations } = task
  const name = serviceAnnotations?.name ?? ''
  // Tasks of a global service have no slot number, so the node id is used instead.
  const place = slot > 0 ? String(slot) : nodeId
  return {
    Service: { ID: serviceId, Name: name, Labels: serviceAnnotations?.labels ?? new Map() },
    Node: {
      ID: nodeId,
      Hostname: hostname,
      Platform: { Architecture: platform.architecture, OS: platform.os },
    },
    Task: { ID: id, Name: `${name}.${place}.${id}`, Slot: place },
  }
}

/** Returns the host name of a task's container. `stated` is the one in its spec, without templates. */
export function getHostname({ id, hostname }: Task, stated: string): string {
  return stated || hostname || id.slice(0, SHORT_ID_LENGTH)
}
