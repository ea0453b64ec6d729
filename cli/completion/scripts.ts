/**
 * The scripts that `tsswarm completion SHELL` prints. When the user presses Tab, the script calls
 * `tsswarm __complete`. Each output line has a suggestion, a tab and a description. The line
 * `:files` tells the shell to complete file names too. All the logic is in `__complete`, so scripts
 * installed by older versions keep working.
 */
const BASH = `# bash completion for tsswarm: source <(tsswarm completion bash)
_tsswarm() {
  local line
  COMPREPLY=()
  while IFS= read -r line; do
    case $line in
      :files) compopt -o default ;;
      *) COMPREPLY+=("\${line%%$'\\t'*}") ;;
    esac
  done < <("$1" __complete -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
  case \${COMPREPLY[0]-} in *[=:]) compopt -o nospace ;; esac
}
complete -F _tsswarm tsswarm
`

const ZSH = `#compdef tsswarm
# zsh completion for tsswarm: source <(tsswarm completion zsh), after compinit
_tsswarm() {
  local line files
  local -a words_found open_found
  for line in "\${(@f)$("\${words[1]}" __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    case $line in
      '') ;;
      :files) files=1 ;;
      *[=:]$'\\t'*) open_found+=("\${line%%$'\\t'*}") ;;
      *$'\\t') words_found+=("\${\${line%$'\\t'}//:/\\\\:}") ;;
      *) words_found+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
    esac
  done
  (( $#words_found )) && _describe tsswarm words_found
  (( $#open_found )) && compadd -S '' -- $open_found
  [[ -n $files ]] && _files
}
if [[ $funcstack[1] = _tsswarm ]]; then _tsswarm; else compdef _tsswarm tsswarm; fi
`

const FISH = `# fish completion for tsswarm: tsswarm completion fish | source
function __tsswarm_complete
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  for line in ($words[1] __complete -- $words[2..-1] "$current" 2>/dev/null)
    if test "$line" = :files
      __fish_complete_path "$current"
    else
      echo $line
    end
  end
end
complete -c tsswarm -f -a '(__tsswarm_complete)'
`

export const SCRIPTS: ReadonlyMap<string, string> = new Map([
  ['bash', BASH],
  ['zsh', ZSH],
  ['fish', FISH],
])
