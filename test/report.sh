#!/bin/sh
# Prints the 20 slowest tests in bin/results, and how many labs the system tests have started.
set -eu

cd "$(dirname "$0")/../bin/results"
echo "the 20 slowest tests:"
# A test's duration excludes its parallel subtests, so use the longest subtest.
awk -F '"' '$8 ~ /^(pass|fail)$/ && $14 == "Test" {
	step = FILENAME
	gsub(/^\.\/|\.json$/, "", step)
	sub(/^github.com\/homeiac\/homelab\//, "", $12)
	sub(/\/.*/, "", $16)
	test = sprintf("%-10s %s %s", step, $12, $16)
	seconds = substr($NF, 2) + 0
	if (seconds > longest[test]) longest[test] = seconds
}
END { for (test in longest) printf "%5d s  %s\n", longest[test], test }' ./*.json | sort -rn | head -n 20
echo "labs of the system tests: $(cat -- *.json | grep -c ': ending a lab')"
