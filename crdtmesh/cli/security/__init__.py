"""Commands for certificates, keys, tokens and invitations."""
