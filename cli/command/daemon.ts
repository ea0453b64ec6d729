/**
 * The help text for `tsswarm daemon`. The launcher (`cli/tsswarm`) starts the daemon without this
 * file, so that the CLI and the daemon do not load each other's code. `node/config.ts` parses the
 * flags.
 */
import type { CommandSpec } from '../command.ts'
import { usageError } from '../usage-error.ts'

export const daemonCommand: CommandSpec = {
  name: 'daemon',
  summary: 'Run this node: an agent, and a manager if it has that role',
  args: '',
  flags: [
    { flags: '--state-dir <DIR>', help: 'Folder for all data (default /var/lib/tsswarm)' },
    {
      flags: '--api <ADDRESS>',
      help: 'Serve the API here: unix:///PATH, or tcp://HOST:PORT for tokens (default unix:///run/tsswarm/docker.sock)',
      isList: true,
    },
    {
      flags: '--api-name <NAME>',
      help: 'Further host name or IP address in the certificate for tokens',
      isList: true,
    },
    { flags: '--api-tls-ca <FILE>', help: 'Use mutual TLS on tcp://, with clients of this CA' },
    { flags: '--api-tls-cert <FILE>', help: 'Certificate of the API on tcp://' },
    { flags: '--api-tls-key <FILE>', help: 'Key of that certificate' },
    {
      flags: '--min-api-version <VERSION>',
      help: 'Refuse clients that speak an older version of the API (default 1.24)',
    },
    { flags: '--listen <ADDR:PORT>', help: 'For joins, agents and control (default 0.0.0.0:2377)' },
    { flags: '--raft-listen <ADDR:PORT>', help: 'For the other managers (default 0.0.0.0:7946)' },
    { flags: '--advertise-addr <ADDR>', help: 'Address of this node for other nodes' },
    {
      flags: '--manager-addr <ADDR>',
      help: 'Look for a manager here too, after all of them got new addresses',
      isList: true,
    },
    { flags: '--runtime <RUNTIME>', help: 'containerd or process (default: containerd for root)' },
    { flags: '--containerd <ADDRESS>', help: 'Use this containerd instead of a private one' },
    { flags: '--images <DIR>', help: 'Import the image archives in this folder at start' },
    { flags: '--label <KEY=VALUE>', help: 'Label of this engine, for constraints', isList: true },
    {
      flags: '--node-generic-resource <KIND=VALUE>',
      help: 'What this node has beside CPUs and memory: a number, or the name of one',
      isList: true,
    },
    { flags: '--reserve-cpu <N>', help: 'Processors that tasks leave to the system' },
    { flags: '--reserve-memory <SIZE>', help: 'Memory that tasks leave to the system' },
    {
      flags: '--wireguard-port <PORT>',
      help: 'First of ten UDP ports that encrypted networks may use (default 51820)',
    },
    { flags: '--metrics <ADDR:PORT>', help: 'Serve Prometheus metrics at /metrics' },
    { flags: '--registry-mirror <URL>', help: 'Ask this mirror of Docker Hub first', isList: true },
    {
      flags: '--insecure-registry <HOST>',
      help: 'Allow this registry, or all of a network, any certificate and plain HTTP',
      isList: true,
    },
    {
      flags: '--image-exchange <on|off>',
      help: 'Get images from other nodes, and send them those of this node (default on)',
    },
    {
      flags: '--docker-engine <ADDRESS>',
      help: 'Use the images and volumes of the Docker Engine at unix:///PATH (default: none)',
    },
    { flags: '--audit-max-size <SIZE>', help: 'Disk space for the audit log (default 100m)' },
    { flags: '--audit-max-age <DURATION>', help: 'Keep audit entries this long (default 90d)' },
    {
      flags: '--audit-log-driver <DRIVER>',
      help: 'Also send the audit log with syslog, journald, gelf or fluentd',
    },
    { flags: '--audit-log-opt <KEY=VALUE>', help: 'Option of that driver', isList: true },
    { flags: '--log-level <LEVEL>', help: 'error, warn, info, debug or trace (default info)' },
    { flags: '--config <FILE>', help: 'JSON file with these flags by their names' },
    {
      flags: '--rebuild',
      help: 'For one start: rebuild the log of this manager from the other managers',
    },
  ],
  examples: [
    'tsswarm daemon --images /var/lib/tsswarm/images',
    'tsswarm daemon --state-dir /tmp/a --api unix:///tmp/a.sock --listen 127.0.0.1:2377 --raft-listen 127.0.0.1:7946 --runtime process',
  ],
  run: async () => {
    throw usageError(
      'the daemon is started by the launcher: run cli/tsswarm daemon, nothing before it',
    )
  },
}
