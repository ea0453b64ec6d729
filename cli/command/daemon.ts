/**
 * The help text for `tsswarm daemon`. This file does not run the daemon. The launcher script
 * (`cli/tsswarm`) starts the daemon directly, so that the CLI and the daemon do not load each
 * other's code. `node/settings/config.ts` parses the daemon's flags.
 */

import type { CommandSpec } from '../command.ts'
import { inGroups } from '../help-groups.ts'
import { usageError } from '../usage-error.ts'

const GROUPS = {
  API: 'api* min-api-version',
  Network: 'listen raft-listen *-addr wireguard-port',
  Tasks: 'runtime containerd label node-generic-resource reserve-*',
  Images: 'image* registry-mirror insecure-registry docker-engine',
  'Logs and metrics': 'audit-* log-level metrics',
}

export const daemonCommand: CommandSpec = {
  name: 'daemon',
  summary: 'Run the daemon for this node, as a worker or manager',
  args: '',
  flags: inGroups(GROUPS, [
    { flags: '--state-dir <DIR>', help: 'Directory for all data (default /var/lib/tsswarm)' },
    {
      flags: '--api <ADDRESS>',
      help: 'API address: unix:///PATH, or tcp://HOST:PORT for clients with tokens (default unix:///run/tsswarm/docker.sock)',
      isList: true,
    },
    {
      flags: '--api-name <NAME>',
      help: 'Extra hostname or IP address for the API certificate that clients with tokens see',
      isList: true,
    },
    {
      flags: '--api-tls-ca <FILE>',
      help: 'Use mutual TLS on tcp:// and trust client certificates from this CA',
    },
    { flags: '--api-tls-cert <FILE>', help: 'Server certificate for mutual TLS on tcp://' },
    { flags: '--api-tls-key <FILE>', help: 'Private key for --api-tls-cert' },
    {
      flags: '--min-api-version <VERSION>',
      help: 'Oldest API version that clients may use (default 1.24)',
    },
    {
      flags: '--listen <ADDR:PORT>',
      help: 'Listen address for joining nodes, agents and managers (default 0.0.0.0:2377)',
    },
    {
      flags: '--raft-listen <ADDR:PORT>',
      help: 'Listen address for Raft traffic between managers (default 0.0.0.0:7946)',
    },
    { flags: '--advertise-addr <ADDR>', help: 'Address that other nodes use to reach this node' },
    {
      flags: '--manager-addr <ADDR>',
      help: 'Extra manager address to try if the known managers do not respond',
      isList: true,
    },
    {
      flags: '--runtime <RUNTIME>',
      help: 'Task runtime: containerd or process (default: containerd when run as root)',
    },
    { flags: '--containerd <ADDRESS>', help: 'Use this containerd instead of a private one' },
    { flags: '--images <DIR>', help: 'Import the image archives in this directory at startup' },
    {
      flags: '--label <KEY=VALUE>',
      help: 'Set an engine label for use in placement constraints',
      isList: true,
    },
    {
      flags: '--node-generic-resource <KIND=VALUE>',
      help: 'Advertise a resource other than CPU or memory, as KIND=NUMBER or KIND=NAME',
      isList: true,
    },
    { flags: '--reserve-cpu <N>', help: 'CPUs to set aside for the system' },
    { flags: '--reserve-memory <SIZE>', help: 'Memory to set aside for the system' },
    {
      flags: '--wireguard-port <PORT>',
      help: 'First of ten UDP ports that encrypted networks may use (default 51820)',
    },
    { flags: '--metrics <ADDR:PORT>', help: 'Serve Prometheus metrics at /metrics' },
    { flags: '--registry-mirror <URL>', help: 'Docker Hub mirror to try first', isList: true },
    {
      flags: '--insecure-registry <HOST>',
      help: 'Allow plain HTTP and unverified certificates for this registry or subnet',
      isList: true,
    },
    {
      flags: '--image-exchange <on|off>',
      help: 'Fetch images from other nodes and serve images to them (default on)',
    },
    {
      flags: '--docker-engine <ADDRESS>',
      help: 'Use the images and volumes of the Docker Engine at unix:///PATH (default: none)',
    },
    {
      flags: '--kept-logs-max-size <SIZE>',
      help: 'Disk space for the logs of removed tasks, or 0 to keep none (default 1g)',
    },
    { flags: '--audit-max-size <SIZE>', help: 'Disk space for the audit log (default 100m)' },
    { flags: '--audit-max-age <DURATION>', help: 'How long to keep audit entries (default 90d)' },
    {
      flags: '--audit-log-driver <DRIVER>',
      help: 'Also send the audit log to syslog, journald, gelf or fluentd',
    },
    { flags: '--audit-log-opt <KEY=VALUE>', help: 'Option for the audit log driver', isList: true },
    {
      flags: '--log-level <LEVEL>',
      help: 'Log level: error, warn, info, debug or trace (default info)',
    },
    { flags: '--config <FILE>', help: 'JSON file of settings, keyed by flag name' },
    {
      flags: '--rebuild',
      help: "Rebuild this manager's Raft log from the other managers (use for one start only)",
    },
  ]),
  examples: [
    'tsswarm daemon --images /var/lib/tsswarm/images',
    'tsswarm daemon --state-dir /tmp/a --api unix:///tmp/a.sock --listen 127.0.0.1:2377 --raft-listen 127.0.0.1:7946 --runtime process',
  ],
  run: async () => {
    throw usageError(
      'the daemon must be started by the launcher: run cli/tsswarm daemon, with no flags before "daemon"',
    )
  },
}
