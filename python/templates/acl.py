

class Perms(IntFlag):
    """Permissions of an entry of an access control list."""

    READ = 1
    """Reading its data, and the names of its children."""
    WRITE = 2
    """Setting its data."""
    CREATE = 4
    """Creating children."""
    DELETE = 8
    """Deleting children."""
    ADMIN = 16
    """Setting its access control list."""
    ALL = 31
    """All of these."""


OPEN_ACL = (Acl(Perms.ALL, "world", "anyone"),)
"""Grants everything to everyone."""
READ_ACL = (Acl(Perms.READ, "world", "anyone"),)
"""Grants reading to everyone."""
CREATOR_ACL = (Acl(Perms.ALL, "auth", ""),)
"""Grants everything to whom the session that creates has authenticated as."""
