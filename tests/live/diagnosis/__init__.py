"""Generated incidents: a seed chooses an application, a fault and harmless changes, and observers outside score the diagnosis."""
