# Both commands log in with the secret in the data directory. If two pods add the user at once, one fails and passes next time.
set -e
users=$(jangada user ls)
[ -n "$users" ] || jangada user add --ask --groups @admins -- "$ADMIN_NAME" < /run/admin/password
