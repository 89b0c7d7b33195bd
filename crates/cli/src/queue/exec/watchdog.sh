# shellcheck shell=sh
# Kills the jobs of a worker that has died. $1 is the NAME=PREFIX that starts an entry in the environment of each job.
# The worker writes "+ SESSION" and "- SESSION" to stdin as jobs start and end, so stdin closes when the worker dies.
trap '' HUP INT QUIT TERM
marker=$1
while read -r change session; do
    if [ "$change" = + ]; then eval "job_$session=1"; else unset "job_$session"; fi
done

# Reads the status of the process in the directory $1.
inspect() {
    read -r stat <"$1/stat" || return
    # shellcheck disable=SC2086 # split into fields
    set -- ${stat##*) }
    [ $# -ge 20 ] || return
    state=$1 group=$3 session=$4 started=${20}
}

if ! inspect /proc/$$; then
    for session in $(set | sed -n 's/^job_\([0-9]*\)=.*/\1/p'); do kill -s KILL -- "-$session"; done
    exit
fi
oldest=$started
# A job can create process groups during a pass, so passes repeat until one finds nothing.
for _ in 1 2 3 4 5; do
    found=
    for process in /proc/[0-9]*; do
        if ! inspect "$process" || [ "$state" = Z ] || [ "$started" -lt "$oldest" ]; then continue; fi
        if eval "[ -n \"\$job_$session\" ]" || grep -qz "^$marker" "$process/environ"; then
            kill -s KILL -- "-$group" && found=1
        fi
    done
    [ -n "$found" ] || break
done
