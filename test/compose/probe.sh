#!/bin/sh
# The program of every generated service. It reports what it can see to the pipe /probe/journal, one
# fact in a line. The pipe /probe/bell wakes it, and it then does what the file /probe/order says.
# /probe/plan says what to look at. channel.ts is the other end.
. /probe/plan
read -r self </proc/sys/kernel/random/uuid
exec 3>/probe/journal
arguments="$*"
[ -t 1 ] && terminal=yes || terminal=no

say() { printf '%s\t%s\t%s\t%s\n' "$service" "$self" "$1" "$2" >&3; }
say_all() { while IFS='=' read -r name value; do say "$1$name" "$value"; done; }

look_at_process() {
  say hostname "$(hostname)"
  say arguments "$arguments"
  say user "$(id -u):$(id -g)"
  say groups "$(id -G | tr ' ' '\n' | sort -nu | tr '\n' ' ')"
  say folder "$PWD"
  say umask "$(umask)"
  say terminal "$terminal"
  [ $$ = 1 ] && say first-process yes || say first-process no
  tr '\n\0' '~\n' </proc/$$/environ | say_all 'variable '
  sed -nE 's/^(CapEff|CapBnd|NoNewPrivs|Seccomp):\s*/\1=/p' /proc/$$/status | say_all 'status '
  for flag in $limits; do say "limit $flag" "$(ulimit -S -"$flag") $(ulimit -H -"$flag")"; done
  for file in $settings; do say "setting $file" "$(cat "$file")"; done
  # The two versions of cgroups have different files.
  for files in $controls; do
    say "control ${files%,*}" "$(cd /sys/fs/cgroup && cat "${files%,*}" "${files#*,}" | cut -d' ' -f1)"
  done
  for path in $sized; do say "size $path" "$(stat -f -c '%T %b' "$path")"; done
}

look_at_network() {
  addresses=" $(ip -o -4 address | sed -E 's/.* inet ([0-9.]+).*/\1/' | tr '\n' ' ')"
  say addresses "$addresses"
  say hostname-address "$(hostname -i)"
  sed -nE 's/^(search|options) /\1=/p' /etc/resolv.conf | say_all 'resolver '
  for name in $names; do
    say "name $name" "$(wget -O - "http://$name/" 2>&1 | tr '\n' ' ')"
  done
  for name in $hosts; do say "host $name" "$(grep -w "$name" /etc/hosts | cut -f1 | cut -d' ' -f1)"; done
}

look_at_files() {
  find $paths -exec stat -c 'owner %n=%u:%g
mode %n=%A' {} + | say_all ''
  for file in $(find $paths -type f); do
    text=
    while read -r line; do text="$text$line;"; done <"$file"
    say "text $file" "$text"
  done
}

look() {
  look_at_process
  look_at_network
  look_at_files
} 2>/dev/null

write() {
  for path in $paths; do
    [ -d "$path" ] && file="$path/by-$service" || file=$path
    (echo "written" >"$file") 2>/dev/null && say "write $path" done || say "write $path" refused
  done
}

for signal in TERM INT QUIT HUP USR1; do trap "say signal $signal; exit 0" $signal; done
read -r last </probe/order
if [ "$is_job" = true ]; then
  say start ''
  write
  look_at_files 2>/dev/null
  exit 0
fi
httpd -p "$port" -h /probe/www 3>&-
say start ''
while :; do
  : </probe/bell &
  wait $!
  read -r order </probe/order
  [ "$order" != "$last" ] || continue
  last=$order
  case $order in
    look*) look ;;
    write*) write ;;
    crash*) say answer "$order" && exit 3 ;;
  esac
  say answer "$order"
done
