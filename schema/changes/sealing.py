"""Keeps the verifiers of a cluster with confined sites sealed (:mod:`exdbsql.schema.credentials.keyring`).

1. The origin of a change of roles or admissions seals, in the same commit, each verifier that is plain or sealed for
   other keys. All nodes store the same ciphertext.
2. Every node aborts a commit that would leave a verifier plain or sealed for the wrong site. That needs no key.
3. A login that a site no longer lists loses its password, because the site's owner may know it.
4. A backup of the hub has plain verifiers and suspended admissions, so restoring it needs no key.
"""

from collections.abc import Callable

from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.keyring import Keyring, key_id, parse_sealed
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import Access, Role
from exdbsql.schema.model.objects.admissions import NO_CLUSTER, Admission
from exdbsql.schema.structures.copies import replace


def with_sealed_verifiers(base: Access, made: Dictionary, keyring: Keyring) -> Dictionary:
    """Apply rules 1 and 3 to the result of DDL on `base`. Raises OperationalError if this node lacks a secret."""
    access = made.access
    is_unchanged = access.roles is base.roles and access.admissions is base.admissions
    if is_unchanged or not access.admissions or keyring.site is not None:
        return made
    former, sites, is_needed = _sites_by_login(base), _sites_by_login(access), _has_admitted_sites(access)

    def verifier(role: Role) -> str | None:
        site = sites.get(role.id)
        if role.verifier is None or (role.id in former and (site is None or site.node_id != former[role.id].node_id)):
            return None
        sealed, key = parse_sealed(role.verifier), "" if site is None else site.key
        fits = _is_sealed_for(role.verifier, site)
        if (sealed is None and not is_needed) or (fits and sealed and sealed.secret_id == keyring.secret_id):
            return role.verifier
        if (plain := keyring.open(role.verifier)) is not None:
            return keyring.seal(plain, key)
        if not fits:
            raise sealed_elsewhere(role.name)
        return role.verifier

    return with_verifiers(made, verifier)


def is_sealed(access: Access) -> bool:
    """Whether the verifiers satisfy rule 2."""
    if not access.admissions:
        return True
    sites, is_needed = _sites_by_login(access), _has_admitted_sites(access)
    return all(
        _is_sealed_for(role.verifier, sites.get(role.id))
        for role in access.roles.values()
        if role.verifier is not None and (is_needed or parse_sealed(role.verifier))
    )


def for_backup(dictionary: Dictionary, keyring: Keyring) -> Dictionary:
    """Apply rule 4. Verifiers for which this node has no secret stay sealed."""
    if not dictionary.access.admissions or keyring.site is not None:
        return dictionary
    plain = with_verifiers(dictionary, lambda role: keyring.open(role.verifier) or role.verifier)
    return replace(plain, access=admitted_to(plain.access, NO_CLUSTER))


def admitted_to(access: Access, cluster_id: int) -> Access:
    """Bind all admissions to a cluster."""
    bound = [(site, one._replace(cluster_id=cluster_id)) for site, one in access.admissions.items()]
    return replace(access, admissions=access.admissions.updated(bound))


def with_verifiers(dictionary: Dictionary, verifier_of: Callable[[Role], str | None]) -> Dictionary:
    """Replace the verifier of each role. The version stays the same."""
    roles = dictionary.access.roles
    changed = {name: replace(r, verifier=new) for name, r in roles.items() if (new := verifier_of(r)) != r.verifier}
    if not changed:
        return dictionary
    return replace(dictionary, access=replace(dictionary.access, roles=roles.updated(changed))).indexed()


def sealed_elsewhere(role: str) -> OperationalError:
    """The error for a verifier that a node of the hub cannot open."""
    return OperationalError(
        f'the password of role "{role}" is sealed with a cluster secret that this node does not have',
        sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
        hint="Set fallback_secret_file to the former secret, or give the role a new password.",
    )


def _sites_by_login(access: Access) -> dict[int, Admission]:
    """The keys are role IDs, which a rename keeps."""
    return {access.roles[name].id: one for one in access.admissions.values() for name in one.logins}


def _has_admitted_sites(access: Access) -> bool:
    return any(not one.removed and one.cluster_id != NO_CLUSTER for one in access.admissions.values())


def _is_sealed_for(verifier: str, site: Admission | None) -> bool:
    sealed = parse_sealed(verifier)
    return sealed is not None and sealed.key_id == key_id("" if site is None else site.key)
