/** The tools that only read. Of a spec, they show chosen fields, because any text may be a secret. */
import { STREAMS } from '../../lib/docker/frames.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { CONTAINER, IMAGE } from '../../lib/docker/spec-paths.ts'
import { at, type Json, listAt, textAt, textsAt } from '../../lib/json/json.ts'
import { OPERATIONS } from '../../rules/api/operations.ts'
import { about, decimal, either, extend, omit, some, text } from '../../rules/api/schema.ts'
import { encodeFilters } from '../client.ts'
import { readFrames } from '../frames.ts'
import { ANSWER_CHARACTERS_MAX } from './answer.ts'
import { defineTool, stackName, type Tool } from './tool.ts'

const TAIL_DEFAULT = '100'
const OF_STACK = extend(some({}), { name: stackName })
const numeral = either(decimal, text)
const moment = about(numeral, 'in seconds since 1970')
/** A URL has only text, but an agent writes a number as a number. */
const LOG_QUERY = extend(
  omit(OPERATIONS['GET /logs'].query, 'follow', 'tail', 'since', 'until'),
  {},
  { tail: about(numeral, 'a number of lines for each task, or all'), since: moment, until: moment },
)

export const READ_TOOLS: readonly Tool[] = [
  defineTool({
    name: 'problems',
    description: OPERATIONS['GET /problems'].summary,
    input: some({}),
    run: ({ client }) => client.ask('GET /problems', {}),
  }),
  defineTool({
    name: 'stacks',
    description: OPERATIONS['GET /stacks'].summary,
    input: some({}),
    run: ({ client }) => client.ask('GET /stacks', {}),
  }),
  defineTool({
    name: 'stack',
    description: "A stack's services, without the values of their variables, and its revisions",
    input: OF_STACK,
    run: async ({ client }, input) => ({
      Services: (await client.ask('GET /stacks/:name', input)).Services.map(describeService),
      History: await client.ask('GET /stacks/:name/history', input),
    }),
  }),
  defineTool({
    name: 'tasks',
    description: "A stack's tasks with their states, errors and exit codes, newest first",
    input: OF_STACK,
    run: async ({ client }, { name }) => {
      // An empty list must not stand for a stack that is missing or hidden.
      await client.ask('GET /stacks/:name', { name })
      const filters = encodeFilters({ label: [`${STACK_LABEL}=${name}`] })
      const names = nameServices(await client.get('/services', { filters }))
      return listAt(await client.get('/tasks', { filters }))
        .toSorted((a, b) => Date.parse(textAt(b, 'CreatedAt')) - Date.parse(textAt(a, 'CreatedAt')))
        .map((task) => describeTask(task, names))
    },
  }),
  defineTool({
    name: 'logs',
    description: `Reads or searches the logs of a stack or of services, also of removed tasks. The default tail is ${TAIL_DEFAULT}.`,
    input: LOG_QUERY,
    run: async ({ client, signal, ifLate, secrets }, input) => {
      const query = {
        ...input,
        tail: String(input.tail ?? TAIL_DEFAULT),
        since: input.since?.toString(),
        until: input.until?.toString(),
      }
      const gaps: string[] = []
      let lines = ''
      ifLate({
        advice: 'These are only the lines so far. Call logs with a shorter time or fewer services.',
        getResult: () => lines + gaps.join(''),
      })
      for await (const frame of readFrames(client.askForBytes('GET /logs', query, { signal }))) {
        const line = secrets.hide(frame.data.toString())
        if (frame.stream === STREAMS.error) gaps.push(line)
        // A search must not tell whether it has guessed a part of a hidden value.
        else if (line.includes(input.grep ?? '')) lines += line
        if (lines.length > 4 * ANSWER_CHARACTERS_MAX)
          lines = lines.slice(-2 * ANSWER_CHARACTERS_MAX)
      }
      return lines + gaps.join('')
    },
  }),
  defineTool({
    name: 'usage',
    description: `${OPERATIONS['GET /usage'].summary}. With input: ${OPERATIONS['GET /usage/history'].summary}`,
    input: OPERATIONS['GET /usage/history'].query,
    run: async ({ client }, input) =>
      Object.keys(input).length > 0
        ? client.ask('GET /usage/history', input)
        : {
            ...(await client.ask('GET /usage', {})),
            ServiceNames: nameServices(await client.get('/services')),
          },
  }),
  defineTool({
    name: 'protection',
    description: OPERATIONS['GET /protection'].summary,
    input: some({ stack: about(stackName, 'only the services of this stack') }),
    run: async ({ client }, input) => {
      if (input.stack !== undefined) await client.ask('GET /stacks/:name', { name: input.stack })
      return client.ask('GET /protection', input)
    },
  }),
  defineTool({
    name: 'timeline',
    description: OPERATIONS['GET /stacks/:name/timeline'].summary,
    input: extend(OPERATIONS['GET /stacks/:name/timeline'].query, { name: stackName }),
    run: ({ client, signal }, input) => client.ask('GET /stacks/:name/timeline', input, { signal }),
  }),
]

function nameServices(services: Json): Readonly<Record<string, string>> {
  return Object.fromEntries(
    listAt(services).map((each) => [textAt(each, 'ID'), textAt(each, 'Spec', 'Name')]),
  )
}

function describeService({ Spec }: { readonly Spec: Json }): object {
  const pick = (key: string, field: string): readonly string[] =>
    listAt(Spec, ...CONTAINER, key).map((each) => textAt(each, field))
  return {
    Name: at(Spec, 'Name'),
    Image: at(Spec, ...IMAGE),
    Mode: at(Spec, 'Mode'),
    Resources: at(Spec, 'TaskTemplate', 'Resources'),
    Ports: at(Spec, 'EndpointSpec', 'Ports'),
    Variables: textsAt(Spec, ...CONTAINER, 'Env').map((each) => each.replace(/=.*/s, '')),
    Secrets: pick('Secrets', 'SecretName'),
    Configs: pick('Configs', 'ConfigName'),
    Mounts: pick('Mounts', 'Target'),
  }
}

function describeTask(task: Json, names: Readonly<Record<string, string>>): object {
  return {
    ID: at(task, 'ID'),
    Service: names[textAt(task, 'ServiceID')],
    Slot: at(task, 'Slot'),
    NodeID: at(task, 'NodeID'),
    Image: at(task, 'Spec', 'ContainerSpec', 'Image'),
    DesiredState: at(task, 'DesiredState'),
    State: at(task, 'Status', 'State'),
    Since: at(task, 'Status', 'Timestamp'),
    Error: at(task, 'Status', 'Err'),
    ExitCode: at(task, 'Status', 'ContainerStatus', 'ExitCode'),
  }
}
