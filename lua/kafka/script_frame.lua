-- The beginning of run.sh: its settings, how it calls Kafka's tools, and the one path through which it exits. The whole
-- script needs only a POSIX shell and awk.

return [=[
#!/bin/sh
# Executes the batches in order. Set BOOTSTRAP to a broker's HOST:PORT, and THROTTLE to the bytes per second that a
# broker may copy. If the cluster needs credentials, set COMMAND_CONFIG to their properties file.
# After an interruption, run it again. With --restore-throttles, it starts no batch, and only restores the throttles.
# The folder undo has each batch's former replicas, as a file for the same tool.
# shellcheck disable=SC2043 # A loop over the topics or brokers of a batch may have only one.
set -ef
script=    # the path of this script, as a word of a printed command
unquoted=$0 mark="'"
while [ "${unquoted#*"$mark"}" != "$unquoted" ]; do
	script="$script${unquoted%%"$mark"*}'\\''"
	unquoted=${unquoted#*"$mark"}
done
case $0 in *[!A-Za-z0-9_./-]*) script="'$script$unquoted'" ;; *) script=$0 ;; esac
batch=     # the current batch
file=      # that batch without the skipped topics
in_flight= # the batch that Kafka may be working on
moving=    # the partitions that Kafka was reassigning when it was last asked
skipped=   # the topics that are gone
unelected= # the batches whose election has failed
typed=     # the files in which the printed commands have saved throttles
described= # the output of kafka-topics, until it is outdated
is_known=  # set once Kafka has been recognized as the cluster of the plan
is_stale=  # set if only a new plan can go on
saved=     # the file with the standing throttles, which exists while a throttle of this script may be set

warn() { printf '%s\n' "$@" >&2; }

fail() {
	warn "$@"
	exit 1
}

# Every exit comes here. It calls no tool, so that it is quick after Ctrl-C and works while Kafka is unreachable.
leave() {
	status=$?
	set +e
	trap - EXIT
	[ "$file" = "$batch" ] || rm -f "$file"
	[ -z "$skipped" ] || warn "Skipped topics:$skipped" \
		"warning: a topic that you lack the rights to describe looks the same as a deleted one"
	[ -z "$typed" ] || warn "warning: this script has not restored the standing throttles in$typed." \
		"Once nothing is in flight, run the last command that the planner printed for that batch."
	[ "$status" -ne 0 ] || exit 0
	if [ -n "$in_flight" ]; then
		warn "In flight: $in_flight, if Kafka has accepted it. Kafka continues it without this script."
	elif [ -n "$moving" ]; then
		warn "In flight: the reassignment of$moving."
	else
		warn "In flight: nothing that this run has started."
	fi
	if [ -s "$saved" ]; then
		warn "Throttle still set on:$(awk '{ printf "%s %s %s", (NR > 1 ? "," : ""), substr($1, 1, length($1) - 1), $2 }' \
			"$saved"). The former values are in $saved." \
			"To restore them once nothing is in flight, without starting a batch: sh $script --restore-throttles"
	else
		warn "No throttle of this script is set."
	fi
	if [ -n "$is_stale" ]; then
		warn "To continue, save the cluster's state and plan again."
	else
		warn "Run this script again to continue, with the same variables: sh $script"
	fi
	exit "$status"
}
trap leave EXIT
# Java exits normally after Ctrl-C, so bash would take that for a failure of the tool and go on.
trap 'warn Interrupted.; exit 130' INT
trap 'exit 129' HUP
trap 'exit 141' PIPE
trap 'exit 143' TERM

case $COMMAND_CONFIG in "" | /*) ;; *) COMMAND_CONFIG=$PWD/$COMMAND_CONFIG ;; esac
case $VEENA_STATE_DIR in "" | /*) ;; *) VEENA_STATE_DIR=$PWD/$VEENA_STATE_DIR ;; esac
cd "$(dirname "$0")"

# The script keeps its files beside the batches, unless that folder is read-only, as a Kubernetes ConfigMap is.
if [ -n "$VEENA_STATE_DIR" ]; then
	state_dir=$VEENA_STATE_DIR
	mkdir -p "$state_dir"
elif [ -w . ]; then
	state_dir=.
else
	state_dir=${TMPDIR:-/tmp}/veena-$(id -u)-$(pwd -P | cksum | awk '{ print $1 }')
	mkdir -m 700 "$state_dir" 2>/dev/null || :
	[ -n "$(find "$state_dir" -prune -type d -user "$(id -u)" 2>/dev/null)" ] ||
		fail "This script needs a folder in which it can save the throttles. Name one in VEENA_STATE_DIR."
fi
saved=$(cd "$state_dir" && pwd)/saved-throttles.txt

if [ -z "$BOOTSTRAP" ] || { [ -z "$THROTTLE" ] && [ "$1" != --restore-throttles ]; }; then
	warn "Set BOOTSTRAP to a broker's HOST:PORT, and THROTTLE to the bytes per second that a broker may copy."
	exit 2
fi

# Some distributions name the tools without .sh, and an older election tool has its own option for the credentials.
# The file of a batch is replaced by $file.
run() {
	tool=$1 option=--command-config
	shift
	command -v "$tool" >/dev/null || tool=${tool%.sh}
	previous=
	for argument; do
		shift
		case $previous in *-json-file) argument=$file ;; esac
		previous=$argument
		set -- "$@" "$argument"
	done
	if [ -z "$COMMAND_CONFIG" ]; then
		"$tool" "$@"
	else
		case $tool in *election*) "$tool" --help 2>&1 | grep -q -e "$option" || option=--admin.config ;; esac
		"$tool" "$@" "$option" "$COMMAND_CONFIG"
	fi
}

# Tries a command three times.
retry() {
	"$@" || { sleep 10 && "$@"; } || { sleep 10 && "$@"; }
}

# Sets $described, $moving, and $topics, which has a line `topics NAME ID LEADER FOLLOWER` for each topic. The last two
# are its throttled replicas, in brackets. A dash stands for no value. A wrapper may hide the exit status of the tool,
# so its error message also counts as a failure.
describe_topics() {
	if ! output=$(run kafka-topics.sh --bootstrap-server "$BOOTSTRAP" --describe) ||
		printf '%s\n' "$output" | grep -q "Error while executing"; then
		described=
		return 1
	fi
	described="$output "
	topics=$(printf '%s\n' "$described" | awk '
		function field(name, value,    text) {
			if (!match($0, name value)) return "-"
			text = substr($0, RSTART, RLENGTH)
			sub(name, "", text)
			return text
		}
		function replicas(side,    list) {
			list = field(side "[.]replication[.]throttled[.]replicas=", "(none|[*0-9:, ]*)")
			gsub(/ /, "", list)
			sub(/,$/, "", list)
			return list == "-" ? list : "[" list "]"
		}
		{ topic = field("Topic:[ \t]*", "[^ \t]+") }
		/Topic:/ && !(topic in is_listed) {
			is_listed[topic] = 1
			print "topics", topic, field("TopicId: *", "[A-Za-z0-9_-]+"), replicas("leader"), replicas("follower")
		}
		/ing Replicas: *[0-9]/ { print "moving", topic "-" field("Partition: *", "[0-9]+") }')
	moving=$(printf '%s\n' "$topics" |
		awk '$1 == "moving" && ++n <= 5 { printf " %s", $2 } END { if (n > 5) printf " and %d more", n - 5 }')
}

# Succeeds once $topics has had one of $known_topics with its id, or most of them by name. Staging and production often
# share some names.
is_planned_cluster() {
	[ -n "$is_known" ] || printf '%s\n' "$known_topics" END "$topics" | awk '
		$0 == "END" { is_shown = 1 }
		!is_shown && NF == 2 { id[$1] = $2; count++ }
		is_shown && $1 == "topics" && ($2 in id) {
			if ($3 == "-" || id[$2] == "-") named++
			else if ($3 == id[$2]) found = 1
		}
		END { exit !(found || 2 * named > count || !count) }' || return
	is_known=1
}

# On another cluster, every drain would look complete, and the saved throttles would overwrite its own.
require_planned_cluster() {
	is_planned_cluster || fail "Kafka does not list the topics that this plan has seen." \
		"Check BOOTSTRAP, and your rights to describe topics. If those topics were deleted, plan again."
}

]=]
