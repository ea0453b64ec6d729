/**
 * The flags of `service create` and `service update`, with Docker's names. Unsupported Docker flags
 * are listed too, each with the reason shown to the user.
 */

import type { FlagSpec } from '../command.ts'
import { DNS_FLAGS, healthFlags } from '../container/setting-flags.ts'
import { inGroups } from '../help-groups.ts'
import { SCHEDULE_FLAGS } from '../schedule/flags.ts'

const PLAN_FLAG: FlagSpec = {
  flags: '--plan',
  help: 'Only show what would change and on which nodes (exit code 2 if there are changes)',
}

const ENDPOINT_MODE_FLAG: FlagSpec = {
  flags: '--endpoint-mode <MODE>',
  help: "Resolve the service name to one virtual IP (vip) or to its tasks' addresses (dnsrr)",
}

export const WAIT_FLAGS: readonly FlagSpec[] = [
  { flags: '-d, --detach', help: 'Exit without waiting for the service to converge' },
  { flags: '-q, --quiet', help: 'Do not show progress' },
]

export const SETTING_FLAGS: readonly FlagSpec[] = [
  { flags: '--replicas <N>', help: 'Number of tasks, or total runs for a job' },
  {
    flags: '--autoscale <SETTINGS>',
    help: 'Let the load set the number of tasks: min=N,max=N and requests=N, cpu=N or memory=SIZE per task, or off',
  },
  {
    flags: '--max-concurrent <N>',
    help: 'Maximum number of job tasks running at once (default: all)',
  },
  ...SCHEDULE_FLAGS,
  { flags: '--replicas-max-per-node <N>', help: 'Maximum number of tasks per node (0: no limit)' },
  {
    flags: '--placement-strategy <STRATEGY>',
    help: 'Placement strategy: spread or binpack (default spread)',
  },
  { flags: '--rebalance', help: 'Move tasks one at a time to nodes that join or come back' },
  {
    flags: '--max-unavailable <N>',
    help: 'Maximum number of tasks down at once during updates and drains (0: no limit)',
  },
  { flags: '-u, --user <USER>', help: 'User to run as: NAME|UID[:GROUP|GID]' },
  { flags: '-w, --workdir <DIR>', help: 'Working directory in the container' },
  { flags: '--hostname <NAME>', help: 'Container hostname' },
  { flags: '--entrypoint <COMMAND>', help: "Override the image's ENTRYPOINT" },
  { flags: '--read-only', help: "Make the container's root file system read-only" },
  { flags: '-t, --tty', help: 'Allocate a terminal for the main process' },
  { flags: '-i, --interactive', help: 'Keep standard input open for task attach' },
  { flags: '--init', help: 'Run an init process that forwards signals and reaps zombies' },
  { flags: '--stop-signal <SIGNAL>', help: 'Signal that stops the container' },
  {
    flags: '--stop-grace-period <DURATION>',
    help: 'Time between the stop signal and SIGKILL (default 10s)',
  },
  {
    flags: '--oom-score-adj <N>',
    help: 'Out-of-memory score, -1000 to 1000 (higher is killed first)',
  },
  { flags: '--limit-cpu <N>', help: 'Maximum number of CPUs' },
  { flags: '--limit-memory <SIZE>', help: 'Memory limit' },
  {
    flags: '--memory-swap <SIZE>',
    help: "Swap allowed on top of the memory limit (-1: no limit, '': same as the memory limit)",
  },
  {
    flags: '--memory-swappiness <N>',
    help: "Tendency to swap, 0 to 100 (-1: use the node's setting)",
  },
  { flags: '--limit-pids <N>', help: 'Maximum number of processes (0: no limit)' },
  { flags: '--reserve-cpu <N>', help: 'CPUs to reserve for each task' },
  { flags: '--reserve-memory <SIZE>', help: 'Memory to reserve for each task' },
  {
    flags: '--restart-condition <WHEN>',
    help: 'When to restart tasks: none, on-failure or any (default any)',
  },
  { flags: '--restart-delay <DURATION>', help: 'Delay between restart attempts (default 5s)' },
  {
    flags: '--restart-max-delay <DURATION>',
    help: 'Double the delay with each consecutive restart, up to this limit (default 0s: constant delay)',
  },
  {
    flags: '--restart-max-attempts <N>',
    help: 'Maximum number of restart attempts (default: no limit)',
  },
  { flags: '--restart-window <DURATION>', help: 'Time window for counting restart attempts' },
  {
    flags: '--disconnect-lost-after <DURATION>',
    help: 'Time to wait before replacing a task whose node is down (default 0s: immediately)',
  },
  {
    flags: '--disconnect-stop-after <DURATION>',
    help: 'Time until a disconnected node stops the task, which is replaced only after that (default 0s: never stop)',
  },
  {
    flags: '--disconnect-keep <TASK>',
    help: 'Task to keep when its node comes back: replacement or original (default replacement)',
  },
  {
    flags: '--update-parallelism <N>',
    help: 'Number of tasks to update at once (0: all; default 1)',
  },
  { flags: '--update-delay <DURATION>', help: 'Delay between task updates (default 0s)' },
  {
    flags: '--update-order <ORDER>',
    help: 'Update order: stop-first or start-first (default: start-first where that is safe)',
  },
  {
    flags: '--update-monitor <DURATION>',
    help: 'Time to watch each updated task for failure (default 5s)',
  },
  {
    flags: '--update-failure-action <ACTION>',
    help: 'Action if an update fails: pause, continue or rollback (default pause)',
  },
  {
    flags: '--update-max-failure-ratio <RATIO>',
    help: 'Fraction of tasks that may fail in an update, 0 to 1 (default 0)',
  },
  {
    flags: '--follow <WHAT>',
    help: "Deploy new images automatically: tag for the image's own tag, a version range such as ^1.2, or off",
  },
  { flags: '--follow-interval <DURATION>', help: 'Time between checks of --follow (default 1m)' },
  {
    flags: '--follow-rollback',
    help: 'Roll back a failed image of --follow, even if updates pause on failure (default true)',
  },
  {
    flags: '--rollback-parallelism <N>',
    help: 'Number of tasks to roll back at once (0: all; default 1)',
  },
  { flags: '--rollback-delay <DURATION>', help: 'Delay between task rollbacks (default 0s)' },
  {
    flags: '--rollback-order <ORDER>',
    help: 'Rollback order: stop-first or start-first (default: start-first where that is safe)',
  },
  {
    flags: '--rollback-monitor <DURATION>',
    help: 'Time to watch each rolled-back task for failure (default 5s)',
  },
  {
    flags: '--rollback-failure-action <ACTION>',
    help: 'Action if a rollback fails: pause or continue (default pause)',
  },
  {
    flags: '--rollback-max-failure-ratio <RATIO>',
    help: 'Fraction of tasks that may fail in a rollback, 0 to 1 (default 0)',
  },
  {
    flags: '--log-driver <DRIVER>',
    help: 'Log driver: json-file, local, syslog, gelf, fluentd, journald or none (clears earlier log options)',
  },
  {
    flags: '--log-opt <KEY=VALUE>',
    help: 'Log driver option, such as max-size=10m or syslog-address=tcp://HOST:PORT',
    isList: true,
  },
  { flags: '--cap-add <CAPABILITY>', help: 'Add a Linux capability', isList: true },
  { flags: '--cap-drop <CAPABILITY>', help: 'Drop a Linux capability', isList: true },
  {
    flags: '--security-opt <OPTION>',
    help: 'Security option: seccomp=FILE|unconfined|default, apparmor=unconfined|default or no-new-privileges',
    isList: true,
  },
  {
    flags: '--privileged',
    help: 'Grant all capabilities and devices, and mask no paths (same as root on the node)',
  },
  {
    flags: '--pid <MODE>',
    help: "PID namespace: host to see the node's processes (default private)",
  },
  {
    flags: '--ipc <MODE>',
    help: "IPC namespace: host to use the node's shared memory (default private)",
  },
  { flags: '--shm-size <SIZE>', help: 'Size of /dev/shm (default 64m)' },
  {
    flags: '--storage-opt <OPTION>',
    help: "Limit the data written outside mounts, such as size=10G ('': no limit)",
  },
  { flags: '--cpuset-cpus <LIST>', help: 'CPUs the container may run on, such as 0-3,8' },
  ...healthFlags('Consecutive failed health checks before the container is stopped (default 3)'),
  { flags: '--with-registry-auth', help: 'Send registry credentials to the nodes' },
  { flags: '--no-resolve-image', help: 'Do not pin the image to its current digest' },
  {
    flags: '--public-ports <PORTS>',
    help: "Open these ports of a database's container to the internet, such as 5432,6432, or none",
  },
]

const GROUPS = {
  Service: 'name mode replicas autoscale label* container-label*',
  Image: 'image follow* with-registry-auth no-resolve-image',
  Process: 'args entrypoint env* workdir tty interactive init stop-*',
  'Routes and networks': 'route* publish* public-ports network* endpoint-mode host* dns*',
  'Storage, secrets and configs': 'mount* secret* config* read-only storage-opt',
  Resources: 'limit-* reserve-* memory-* oom-* cpuset-* shm-size generic-* ulimit* device*',
  Placement: 'constraint* placement-* affinity* anti-* replicas-max-per-node rebalance',
  'Health and restarts': 'health-* no-healthcheck restart-* disconnect-*',
  Updates: 'force update-* max-unavailable canary promote*',
  Rollbacks: 'rollback*',
  Jobs: 'max-concurrent schedule* timezone',
  Security: 'user group* cap-* security-opt privileged pid ipc sysctl* reach*',
  Logs: 'log-*',
}

export const CREATE_FLAGS: readonly FlagSpec[] = inGroups(GROUPS, [
  { flags: '--name <NAME>', help: 'Service name (default: a random name)' },
  {
    flags: '--mode <MODE>',
    help: 'Service mode: replicated, global, replicated-job or global-job (default replicated)',
  },
  ...SETTING_FLAGS,
  { flags: '-e, --env <KEY=VALUE>', help: 'Set an environment variable', isList: true },
  { flags: '--env-file <FILE>', help: 'Read environment variables from a file', isList: true },
  { flags: '--route <ROUTE>', help: 'Serve HOST[/PATH][:PORT][,OPTION…] over HTTPS', isList: true },
  { flags: '-l, --label <KEY=VALUE>', help: 'Set a label on the service', isList: true },
  {
    flags: '--container-label <KEY=VALUE>',
    help: "Set a label on the service's containers",
    isList: true,
  },
  {
    flags: '--constraint <EXPRESSION>',
    help: 'Placement constraint, such as node.role==worker',
    isList: true,
  },
  {
    flags: '--placement-pref <PREFERENCE>',
    help: 'Placement preference, such as spread=node.labels.zone',
    isList: true,
  },
  {
    flags: '--affinity <SERVICE>',
    help: 'Only use nodes that run this service: service=NAME',
    isList: true,
  },
  {
    flags: '--anti-affinity <SERVICE>',
    help: 'Avoid nodes that run this service: service=NAME',
    isList: true,
  },
  {
    flags: '--reach <WHAT>',
    help: 'Let the tasks reach what is closed by default: swarm-ports or cloud-metadata',
    isList: true,
  },
  {
    flags: '--generic-resource <KIND=N>',
    help: 'Generic resources to reserve for each task',
    isList: true,
  },
  {
    flags: '--mount <MOUNT>',
    help: 'Add a mount: type=bind|volume|tmpfs,source=…,target=…[,readonly][,volume-per-node][,volume-external]',
    isList: true,
  },
  {
    flags: '--secret <SECRET>',
    help: 'Mount a secret under /run/secrets, given as NAME or source=NAME,target=FILE[,uid=…,gid=…,mode=0444]',
    isList: true,
  },
  {
    flags: '--config <CONFIG>',
    help: 'Mount a config under /, given as NAME or source=NAME,target=FILE[,uid=…,gid=…,mode=0444]',
    isList: true,
  },
  { flags: '--host <NAME:IP>', help: 'Add an entry to /etc/hosts', isList: true },
  ...DNS_FLAGS,
  { flags: '--group <GROUP>', help: 'Add the user to a supplementary group', isList: true },
  { flags: '--sysctl <KEY=VALUE>', help: 'Set a namespaced kernel parameter', isList: true },
  { flags: '--ulimit <NAME=SOFT[:HARD]>', help: 'Set a ulimit, such as nofile=1024', isList: true },
  {
    flags: '--device <DEVICE>',
    help: 'Add a device from the node: /dev/fuse[:PATH][:rwm], or a CDI name like vendor.com/class=name',
    isList: true,
  },
  {
    flags: '-p, --publish <PORT>',
    help: 'Publish a port, such as target=80,published=8080; other fields are protocol=udp, mode=host, preserve-source, address=… and interface=…',
    isList: true,
  },
  {
    flags: '--network <NETWORK>',
    help: "Attach to a network, such as front or name=front,alias=www (host: the node's network)",
    isList: true,
  },
  ENDPOINT_MODE_FLAG,
  PLAN_FLAG,
  ...WAIT_FLAGS,
])

export const UPDATE_FLAGS: readonly FlagSpec[] = inGroups(GROUPS, [
  { flags: '--image <IMAGE>', help: 'Image to run' },
  { flags: '--args <ARGS>', help: "Arguments for the container's command" },
  { flags: '--force', help: 'Restart all tasks even if nothing changed' },
  { flags: '--rollback', help: 'Restore the previous settings, like service rollback' },
  {
    flags: '--canary <SHARE>',
    help: 'Run the new version beside the old with this share of the requests: 10%, 0% for blue/green, or off',
  },
  { flags: '--promote <HOW>', help: 'Who ends a canary: manual (default), or auto by its errors' },
  {
    flags: '--promote-after <DURATION>',
    help: 'How long --promote auto observes a canary (default 1m)',
  },
  {
    flags: '--promote-requests <COUNT>',
    help: 'Requests to each version that --promote auto needs (default 200)',
  },
  ...SETTING_FLAGS,
  { flags: '--env-add <KEY=VALUE>', help: 'Add or change an environment variable', isList: true },
  { flags: '--env-rm <KEY>', help: 'Remove an environment variable', isList: true },
  { flags: '--route-add <ROUTE>', help: 'Add or change a route', isList: true },
  { flags: '--route-rm <HOST[/PATH]>', help: 'Remove a route', isList: true },
  { flags: '--label-add <KEY=VALUE>', help: 'Add or change a label', isList: true },
  { flags: '--label-rm <KEY>', help: 'Remove a label', isList: true },
  {
    flags: '--container-label-add <KEY=VALUE>',
    help: 'Add or change a container label',
    isList: true,
  },
  { flags: '--container-label-rm <KEY>', help: 'Remove a container label', isList: true },
  { flags: '--constraint-add <EXPRESSION>', help: 'Add a placement constraint', isList: true },
  { flags: '--constraint-rm <EXPRESSION>', help: 'Remove a placement constraint', isList: true },
  { flags: '--placement-pref-add <PREFERENCE>', help: 'Add a placement preference', isList: true },
  {
    flags: '--placement-pref-rm <PREFERENCE>',
    help: 'Remove a placement preference',
    isList: true,
  },
  {
    flags: '--affinity-add <SERVICE>',
    help: 'Only use nodes that run this service: service=NAME',
    isList: true,
  },
  { flags: '--affinity-rm <SERVICE>', help: 'Remove an affinity', isList: true },
  {
    flags: '--anti-affinity-add <SERVICE>',
    help: 'Avoid nodes that run this service: service=NAME',
    isList: true,
  },
  { flags: '--anti-affinity-rm <SERVICE>', help: 'Remove an anti-affinity', isList: true },
  {
    flags: '--generic-resource-add <KIND=N>',
    help: 'Add or change a generic resource',
    isList: true,
  },
  { flags: '--generic-resource-rm <KIND>', help: 'Remove a generic resource', isList: true },
  { flags: '--mount-add <MOUNT>', help: 'Add or change a mount', isList: true },
  { flags: '--mount-rm <TARGET>', help: 'Remove a mount by its target path', isList: true },
  { flags: '--secret-add <SECRET>', help: 'Add a secret or change its target file', isList: true },
  { flags: '--secret-rm <NAME>', help: 'Remove a secret', isList: true },
  { flags: '--config-add <CONFIG>', help: 'Add a config or change its target file', isList: true },
  { flags: '--config-rm <NAME>', help: 'Remove a config', isList: true },
  { flags: '--host-add <NAME:IP>', help: 'Add an entry to /etc/hosts', isList: true },
  { flags: '--host-rm <NAME[:IP]>', help: "Remove a name's entries from /etc/hosts", isList: true },
  { flags: '--dns-add <IP>', help: 'Add a DNS server', isList: true },
  { flags: '--dns-rm <IP>', help: 'Remove a DNS server', isList: true },
  { flags: '--dns-search-add <DOMAIN>', help: 'Add a DNS search domain', isList: true },
  { flags: '--dns-search-rm <DOMAIN>', help: 'Remove a DNS search domain', isList: true },
  { flags: '--dns-option-add <OPTION>', help: 'Add a DNS resolver option', isList: true },
  { flags: '--dns-option-rm <OPTION>', help: 'Remove a DNS resolver option', isList: true },
  { flags: '--group-add <GROUP>', help: 'Add the user to a supplementary group', isList: true },
  { flags: '--group-rm <GROUP>', help: 'Remove the user from a supplementary group', isList: true },
  {
    flags: '--reach-add <WHAT>',
    help: 'Let the tasks reach swarm-ports or cloud-metadata',
    isList: true,
  },
  { flags: '--reach-rm <WHAT>', help: 'Take back swarm-ports or cloud-metadata', isList: true },
  { flags: '--sysctl-add <KEY=VALUE>', help: 'Add or change a kernel parameter', isList: true },
  { flags: '--sysctl-rm <KEY>', help: 'Remove a kernel parameter', isList: true },
  { flags: '--ulimit-add <NAME=SOFT[:HARD]>', help: 'Add or change a ulimit', isList: true },
  { flags: '--ulimit-rm <NAME>', help: 'Remove a ulimit', isList: true },
  { flags: '--device-add <DEVICE>', help: 'Add or change a device from the node', isList: true },
  { flags: '--device-rm <PATH>', help: 'Remove a device by its path on the node', isList: true },
  { flags: '--network-add <NETWORK>', help: 'Attach the service to a network', isList: true },
  { flags: '--network-rm <NETWORK>', help: 'Detach the service from a network', isList: true },
  ENDPOINT_MODE_FLAG,
  { flags: '--publish-add <PORT>', help: 'Publish a port', isList: true },
  {
    flags: '--publish-rm <PORT>',
    help: 'Remove a published port by its target port',
    isList: true,
  },
  PLAN_FLAG,
  ...WAIT_FLAGS,
])

export const REFUSED: Readonly<Record<string, string>> = {
  'credential-spec': 'it only applies to Windows',
  isolation: 'it only applies to Windows',
}
