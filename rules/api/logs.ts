/** Declares the operation that reads and searches logs, including those of removed tasks. */
import type { Operations } from './operation.ts'
import { about, flag, some, text } from './schema.ts'

export const LOGS = {
  'GET /logs': {
    id: 'searchLogs',
    permission: 'service:logs',
    summary:
      "Reads or searches the logs of services, including those of removed tasks, in Docker's frames. A frame of stream 3 says which logs are missing.",
    query: some({
      stack: about(text, 'only the services of this stack'),
      service: about(text, 'names or ids of services or tasks, separated by commas'),
      grep: about(text, 'only the lines that contain this text; case matters'),
      follow: flag,
      tail: about(text, 'a number of lines for each task, or all'),
      since: about(text, 'in seconds since 1970'),
      until: about(text, 'in seconds since 1970'),
      timestamps: flag,
      details: about(flag, 'each line starts with its node, service and task'),
    }),
    refusesUnknownParameters: true,
    isPatient: true,
    content: 'application/vnd.docker.multiplexed-stream',
    refusals: {
      400: 'a parameter is invalid, or neither a stack nor a service is given',
      404: 'there is no such stack, service or task, and no node keeps logs of one',
    },
  },
} as const satisfies Operations
