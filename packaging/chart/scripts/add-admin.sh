# Both commands log in with the secret in the data directory. If two pods add the user at once, one fails and passes next time.
users=$(jangada user ls) || exit 1
[ -z "$users" ] || exit 0
if [ ! -e /run/admin/password ]; then
  echo "the administrator's Secret is missing, or has no key named password: check admin.existingSecret"
  exit 1
fi
jangada user add --ask --groups @admins -- "$ADMIN_NAME" < /run/admin/password
