"""What the shop's services share: contracts, audit rules, sample data, load profile and commands."""
